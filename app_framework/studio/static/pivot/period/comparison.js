// A table that is compared with an earlier period. The earlier numbers are the answer to a layout of their own, whose levels
// of time have the members of the later period. So they are right for every measure, and have their own rows.
import { VERSUS_PERIOD, versusOf } from "../model/derived.js";
import { entryOf } from "../model/entries.js";
import { listsMembers } from "../model/filter.js";
import { isNumeric } from "../model/format.js";
import { PeriodError, dateOf } from "./period.js";
import { say } from "../model/language.js";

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
// `earlier` is that part of the period's plan.
export const earlierLayoutOf = (layout, cube, earlier) => {
  const { fields } = cube;
  const values = [...new Set(withComparison(layout, fields).values.map((name) => versusOf(name)?.base).filter(Boolean))];
  if (!values.length) return null;
  const date = dateOf(cube, layout.period);
  const [define, moved] = [{ ...layout.define }, []];
  const rename = (name, filter) => {
    const field = fields.get(name);
    if (filter?.path) throw new PeriodError(say("Remove the filter by {field} to compare periods.", { field: field?.caption ?? name }));
    if (field?.date !== date.name) return name;
    // A range of days also keeps those that the later month lacks.
    const isDays = filter?.relative !== undefined || (filter !== undefined && !listsMembers(filter) && field.type === "date" && earlier.dayLevels.includes(name));
    const expression = isDays ? earlier.movedDay : entryOf(earlier.moved, name);
    if (expression === null) throw new PeriodError(say("Remove the filter by {field} to compare fiscal periods.", { field: field.caption }));
    if (expression === undefined) return name;
    const later = `${isDays ? "days of " : ""}${name.replaceAll(".", " ")} later`;
    define[later] = { expression, like: name };
    moved.push(later);
    return later;
  };
  const renamed = (filters) => Object.fromEntries(Object.entries(filters).map(([name, filter]) => [rename(name, filter), filter]));
  const [rows, columns] = [layout.rows, layout.columns].map((names) => names.map((name) => rename(name)));
  return { ...layout, values, rows, columns, where: renamed(layout.where), only: layout.only.map(renamed), having: {}, all: [], sort: null, top: null, period: { date: date.name, range: earlier.days }, define, moved };
};
