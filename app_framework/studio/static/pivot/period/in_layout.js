// The period of a pivot table. Its grain is a level like any other, which readers may move to the columns or remove.
import { put, remove } from "../model/layout.js";
import { dateOf, listDates, nameOfGrain } from "./period.js";

const levelsOf = ({ rows, columns }, cube) => [...rows, ...columns].map((name) => cube.fields.get(name));

// Returns the state of the control for a layout. Until a period is chosen, its date is the one that the table shows.
export const periodOf = (layout, cube) => {
  const shown = listDates(cube).some((date) => date !== cube.dates[0]) && levelsOf(layout, cube).findLast((field) => field?.date)?.date;
  const period = layout.period ?? (shown ? { date: shown } : {});
  return { ...period, grain: levelsOf(layout, cube).findLast((field) => field?.grain && field.date === dateOf(cube, period)?.name)?.grain };
};

// Returns a layout with a state of the control. A grain takes the place of the levels of its date; without any, it is the first row.
export const withPeriod = (layout, { grain, ...period }, cube) => {
  const state = periodOf(layout, cube);
  const before = state.grain && nameOfGrain(dateOf(cube, state), state.grain);
  const date = dateOf(cube, period);
  const next = { ...layout, period: Object.keys(period).length ? period : null };
  const sort = next.sort?.by && /~(before|delta|growth):/.test(next.sort.by) && period.compare !== layout.period?.compare ? null : next.sort;
  const level = grain ? nameOfGrain(date, grain) : undefined;
  if (level === before) return { ...next, sort };
  const isReplaced = (name) => {
    const { date: own, part = "" } = cube.fields.get(name) ?? {};
    return name === before || (level && own === date.name && !/dow|dayofweek|dayname|hour|minute/.test(part));
  };
  const replaced = [...layout.rows, ...layout.columns].filter(isReplaced);
  const place = layout.columns.includes(replaced[0]) ? "columns" : "rows";
  const added = level ? put({ ...next, sort: place === "rows" ? null : sort }, level, place, replaced[0] ?? layout.rows[0] ?? null) : { ...next, sort };
  return replaced.filter((name) => name !== level).reduce(remove, added);
};
