// A table that is compared with an earlier period. The earlier numbers are the answer to a layout of their own, whose levels
// of time have the members of the later period. So they are right for every measure, and have their own rows.
import { VERSUS_PERIOD, versusOf } from "../model/derived.js";
import { isNumeric } from "../model/format.js";
import { PeriodError, UNITS, dateOf, earlierOf, moveDay, moveLevel, shiftOf } from "./period.js";

const UNIT_OF_PART = { monthname: "month", dayofyear: "day", isoyear: "year" };

// Returns a layout without the values that its comparison adds.
export const withoutComparison = (layout) => ({ ...layout, values: layout.values.filter((name) => !versusOf(name)) });

// Returns a layout in which each number is followed by its earlier value and its change.
export const withComparison = (layout, fields) => {
  const { values } = withoutComparison(layout);
  const isCompared = (name) => layout.period?.compare && fields.hasPlain(name) && isNumeric(fields.get(name).type);
  const added = (name) => VERSUS_PERIOD.map((kind) => `${name}~${kind}:${layout.period.compare}`);
  return { ...layout, values: values.flatMap((name) => [name, ...(isCompared(name) ? added(name) : [])]) };
};

// Returns the layout of the earlier numbers; null if there are none. `moved` has its levels that stand for others.
export const earlierLayoutOf = (layout, cube) => {
  const { fields } = cube;
  const values = [...new Set(withComparison(layout, fields).values.map((name) => versusOf(name)?.base).filter(Boolean))];
  if (!values.length) return null;
  const date = dateOf(cube, layout.period);
  if (!date) throw new PeriodError("This cube has no dates to compare.");
  const filtered = [layout.where, ...layout.only].flatMap(Object.keys);
  const own = [...layout.rows, ...layout.columns, ...filtered].map((name) => fields.get(name)).filter((field) => field?.date === date.name);
  const grain = UNITS.find((unit) => own.some(({ span, part }) => (span ?? UNIT_OF_PART[part] ?? part) === unit));
  const period = { ...layout.period, grain };
  const shift = shiftOf(cube, period);
  const [define, moved] = [{ ...layout.define }, []];
  const rename = (name, filter) => {
    const field = fields.get(name);
    if (filter?.path) throw new PeriodError(`Remove the filter by ${field?.caption ?? name} to compare periods.`);
    if (field?.date !== date.name) return name;
    const isRelative = filter?.relative !== undefined;
    const expression = isRelative ? moveDay(date.day, shift) : moveLevel(date, field, shift);
    if (expression === null) return name;
    const later = `${isRelative ? "days of " : ""}${name.replaceAll(".", " ")} later`;
    define[later] = { expression, like: name };
    moved.push(later);
    return later;
  };
  const renamed = (filters) => Object.fromEntries(Object.entries(filters).map(([name, filter]) => [rename(name, filter), filter]));
  const [rows, columns] = [layout.rows, layout.columns].map((names) => names.map((name) => rename(name)));
  return { ...layout, values, rows, columns, where: renamed(layout.where), only: layout.only.map(renamed), having: {}, all: [], sort: null, top: null, period: earlierOf(cube, period), define, moved };
};
