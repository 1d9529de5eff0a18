// The period of a pivot table. Its grain is a level like any other, which readers may move to the columns or remove.
import { put, remove } from "../model/layout.js";
import { dateOf, nameOfGrain } from "./period.js";

const grainIn = ({ rows, columns, period }, cube) => [...rows, ...columns].map((name) => cube.fields.get(name)).findLast((field) => field?.grain && field.date === dateOf(cube, period)?.name);

// Returns the state of the control for a layout.
export const periodOf = (layout, cube) => ({ ...layout.period, grain: grainIn(layout, cube)?.grain });

// Returns a layout with a state of the control. A grain takes the place of the levels of its date; without any, it is the first row.
export const withPeriod = (layout, { grain, ...period }, cube) => {
  const before = grainIn(layout, cube);
  const date = dateOf(cube, period);
  const next = { ...layout, period: Object.keys(period).length ? period : null };
  const sort = next.sort?.by && /~(before|delta|growth):/.test(next.sort.by) && period.compare !== layout.period?.compare ? null : next.sort;
  const level = grain ? nameOfGrain(date, grain) : undefined;
  if (level === before?.name) return { ...next, sort };
  const isReplaced = (name) => {
    const { date: own, part = "" } = cube.fields.get(name) ?? {};
    return name === before?.name || (level && own === date.name && !/dow|dayofweek|dayname|hour|minute/.test(part));
  };
  const replaced = [...layout.rows, ...layout.columns].filter(isReplaced);
  const place = layout.columns.includes(replaced[0]) ? "columns" : "rows";
  const added = level ? put({ ...next, sort: place === "rows" ? null : sort }, level, place, replaced[0] ?? layout.rows[0] ?? null) : { ...next, sort };
  return replaced.filter((name) => name !== level).reduce(remove, added);
};
