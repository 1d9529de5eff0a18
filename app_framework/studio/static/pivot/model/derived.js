// Values that show a measure as something else: `flights~total` is its share of the total. The cube computes them;
// a query defines them in the measure language of models.
import { BRANCH } from "./branches.js";
import { COMPARISONS } from "../period/period.js";
import { entryOf } from "./entries.js";
import { nameOfLast } from "./format.js";
import { quoted } from "./formula.js";
import { fillIn, say } from "./language.js";

export const SHARES = { total: "% of total", parent: "% of parent", row: "% of row total", column: "% of column total" };
// Measures along the dates of a cube: the caption, and the definition.
export const ALONG = {
  running: ["running total", (of, level) => ({ cumulative: of, level })],
  week: ["last 7 days", (of, level) => ({ cumulative: of, level, window: "P7D" })],
  closing: ["on the last day", (of, level) => ({ closing: of, level })],
};
// Numbers of a measure that is an array, such as the result in each scenario.
export const OF_ARRAYS = { lowest: ["mean of lowest 5%", (of) => `array_avg(array_lowest(${of}, 0.05))`] };
// `flights~from:{"month":1}` is the difference from January, `flights~change:{"month":1}` the same in percent.
const SPLIT = /^(.+?)~(total|parent|row|column|rank|lowest|(previous|running|week|closing|from|change|before|delta|growth):(.+))$/s;
const VERSUS = { from: "difference from", change: "% change from" };
// `flights~before:year` is the value of the previous year, `~delta` the change since then, and `~growth` the same in percent.
export const VERSUS_PERIOD = ["before", "delta", "growth"];
const PERCENT = { type: "double", format: "0.0%" };

// The members with which a value is compared, by level.
const comparedWith = (text) => {
  try {
    const members = JSON.parse(text);
    return typeof members === "object" && members !== null && Object.keys(members).length ? members : null;
  } catch {
    return null;
  }
};

// Returns {base, kind, compare} for a value that compares periods, null for others.
export const versusOf = (name) => {
  const [, base, , kind, compare] = SPLIT.exec(name) ?? [];
  return VERSUS_PERIOD.includes(kind) && Object.hasOwn(COMPARISONS, compare) ? { base, kind, compare } : null;
};

const read = (name, fields) => {
  const [, base, plain, kind = plain, about] = SPLIT.exec(name) ?? [];
  if (!base || !fields.hasPlain(base)) return null;
  if (VERSUS_PERIOD.includes(kind)) return versusOf(name);
  const members = Object.hasOwn(VERSUS, kind) ? comparedWith(about) : undefined;
  const levels = members ? Object.keys(members) : about ? [about] : [];
  return members === null || !levels.every((level) => fields.hasPlain(level)) ? null : { base, kind, level: levels.at(-1), members };
};

// The fields of a cube by name, and everything that can be made of its measures.
export class Fields extends Map {
  get(name) {
    return super.get(name) ?? derivedField(name, this);
  }

  has(name) {
    return this.get(name) !== undefined;
  }

  hasPlain(name) {
    return super.has(name);
  }
}

const derivedField = (name, fields) => {
  const found = read(name, fields);
  if (!found) return undefined;
  const { kind, level, members, compare } = found;
  const base = fields.get(found.base);
  // Queries name the value in `english`, whatever the language of the page is.
  const named = (text, more = {}, values = {}) => ({ ...base, name, caption: `${base.caption}, ${say(text, values)}`, derived: say(text, values), english: fillIn(text, values), ...more });
  if (kind === "rank") return named("rank", { type: "int64", format: "#,##0" });
  if (OF_ARRAYS[kind]) return named(OF_ARRAYS[kind][0], { type: "double" });
  if (kind === "before") return named(COMPARISONS[compare], { comparison: kind });
  if (compare) return named(kind === "delta" ? "change" : "% change", { comparison: kind, isChange: true, ...(kind === "growth" ? PERCENT : { isDifference: true }) });
  if (members) return named(`${VERSUS[kind]} {member}`, { isChange: true, ...(kind === "change" ? PERCENT : { isDifference: true }) }, { member: nameOfLast(fields, members) });
  if (kind === "previous") return named("change since previous {level}", { isChange: true, isDifference: true }, { level: fields.get(level).caption });
  if (!ALONG[kind]) return named(SHARES[kind], PERCENT);
  const dates = new Set([...fields.values()].map(({ date }) => date).filter(Boolean));
  return named(ALONG[kind][0] + (dates.size > 1 ? " ({level})" : ""), {}, { level: fields.get(level).caption });
};

// Whether the members of a level follow each other in time, as its type or its names tell: `order_month`, `Order date`.
const PERIODS = /(^|[^a-z])(year|quarter|month|week|weekday|day|date|hour|time|calendar|jahr|quartal|monat|woche|tag|datum|stunde|zeit)s?([^a-z]|$)/i;
export const isTime = (field) => field?.role === "level" && !field.measured && !field.ranges && (Boolean(field.part) || /^(date|time)/.test(field.type) || [field.short, field.name, field.dimension].some((name) => PERIODS.test(name) && !/zone/i.test(name)));

export const baseOf = (name) => SPLIT.exec(name)?.[1] ?? name;

// Returns the measures for the rows that a group at a depth does not show, one for each value; null where the rest of a group has
// no such value, as it has no rank.
export const othersOf = (layout, { fields }, depth) => {
  const levels = layout.rows.slice(0, depth + 1);
  const define = {};
  const own = Object.entries(layout.where).filter(([level]) => levels.includes(level));
  const names = layout.values.map((value) => {
    const found = read(value, fields);
    if (!found || found.compare) return found?.base ?? value;
    const name = `others ${layout.values.indexOf(value)}`;
    if (["total", "column"].includes(found.kind) && !layout.only.length && ![...layout.rows, ...layout.columns, ...Object.keys(layout.where)].some((level) => fields.get(level)?.measured)) {
      // The total is that of the table, so it has the filters of the reader and not the one that leaves the others.
      const base = own.length ? `${name} here` : found.base;
      if (own.length) define[base] = { filter: found.base, where: Object.fromEntries(own) };
      define[`${name} whole`] = { total: base, hierarchy: hierarchiesOf([...layout.rows, ...(found.kind === "total" ? layout.columns : [])], fields), ignore: levels };
      define[name] = { formula: `${quoted(found.base)} / ${quoted(`${name} whole`)}` };
      return name;
    }
    if (found.kind !== "row" && (!found.members || layout.rows.includes(found.level))) return null;
    const { names: [only], define: needed } = measuresOf({ ...layout, rows: [], values: [value] }, { fields });
    return Object.assign(define, needed) && only;
  });
  return { names, define };
};

// Whether a value makes sense in a layout: a change needs the level along which it is.
export const isPossible = (name, { rows, columns }) => {
  const [, , plain, kind, level] = SPLIT.exec(name) ?? [];
  if (plain === "row" || plain === "column") return (plain === "row" ? columns : rows).length > 0;
  const needed = kind === "previous" ? [level] : Object.hasOwn(VERSUS, kind) ? Object.keys(comparedWith(level) ?? {}) : [];
  return needed.every((each) => rows.includes(each) || columns.includes(each));
};

// The members with which a value compares, null if it does not.
export const comparisonOf = (name, fields) => read(name, fields)?.members ?? null;

// Returns {base, kind, members} for a value that compares with a branch, null for others.
export const versusBranchOf = (name, fields) => (BRANCH in (comparisonOf(name, fields) ?? {}) ? read(name, fields) : null);

export const hierarchiesOf = (levels, fields) => [...new Set(levels.filter((level) => !fields.get(level)?.slicing).map((level) => fields.get(level)?.id))].filter(Boolean);

// Returns the measures to query, their definitions, and for each value the position of its measure by the depth of a row:
// the parent and the siblings of a row depend on its level. The names are the headings of data links.
export const measuresOf = ({ rows, columns, values, where = {}, only = [] }, { fields }) => {
  const [names, define, places] = [[], {}, []];
  const hierarchyOf = (level) => fields.get(level)?.id;
  const hierarchies = hierarchiesOf([...rows, ...columns], fields);
  const place = (name) => {
    if (!names.includes(name)) names.push(name);
    return names.indexOf(name);
  };
  const defined = (wanted, body) => {
    const name = wanted.replace(/[.,"]/g, "");
    if (Object.hasOwn(define, name) && JSON.stringify(define[name]) !== JSON.stringify(body)) return defined(`${name} again`, body);
    define[name] = body;
    return name;
  };
  // A filter that leaves out the member to compare with does not apply to it.
  const there = (name, { base, members }) => {
    const levels = Object.keys(members);
    const keeps = (filters) => levels.every((level) => entryOf(filters, level) === undefined || [filters[level]].flat().includes(members[level]));
    if (keeps(where) && (!only.length || only.some(keeps))) return { at: base, members };
    return { total: defined(`${name} only`, { filter: base, where: members }), hierarchy: [...new Set(levels.map(hierarchyOf))], ignore: levels };
  };
  const depths = Array.from({ length: rows.length + 1 }, (_, depth) => depth);
  const everywhere = (name) => depths.map(() => place(name));
  const placesOf = (value) => {
    const found = read(value, fields);
    if (!found || found.compare || versusBranchOf(value, fields)) return everywhere(found?.base ?? value);
    const { base, kind, level } = found;
    const name = `${base} (${fields.get(value).english})`;
    const rolledUp = { total: [...rows, ...columns], row: columns, column: rows }[kind];
    if (rolledUp) return everywhere(defined(name, { share: base, hierarchy: hierarchiesOf(rolledUp, fields) }));
    if (OF_ARRAYS[kind]) return everywhere(defined(name, { formula: OF_ARRAYS[kind][1](quoted(base)) }));
    if (ALONG[kind]) {
      // The node does not know that a grain belongs to year and month, so their filters would cut off its history.
      const { grain, date } = fields.get(level);
      const ignore = grain ? [...fields.values()].filter((field) => field.date === date && !field.definition).map((field) => field.name) : [];
      return everywhere(defined(name, { ...ALONG[kind][1](base, level), ...(ignore.length ? { ignore } : {}) }));
    }
    if (found.members) {
      // A sum without rows is 0, a mean without rows is none.
      const term = (measure) => (fields.get(base).additive ? `coalesce(${quoted(measure)}, 0)` : quoted(measure));
      const before = term(defined(`${name} there`, there(name, found)));
      const difference = defined(name, { formula: kind === "from" ? `${term(base)} - ${before}` : `(${term(base)} - ${before}) / abs(${before})` });
      // Above the level of the member, there is nothing to compare.
      return depths.map((each) => (each > rows.indexOf(level) ? place(difference) : null));
    }
    if (kind === "previous") {
      // If only some members are here, the one before is the one before in the table.
      const shown = entryOf(where, level) === undefined ? base : defined(`${name} here`, { filter: base, where: { [level]: where[level] } });
      const before = defined(`${name} before`, { shift: shown, level });
      return everywhere(defined(name, { formula: `${quoted(base)} - ${quoted(before)}` }));
    }
    return depths.map((depth) => {
      const hierarchy = hierarchyOf((rows.length ? rows : columns)[Math.max(0, depth - 1)]) ?? hierarchies[0];
      if (!hierarchy) return place(defined(name, { formula: `${quoted(base)} * 0 + 1` }));
      const isLast = depth === rows.length || hierarchy === hierarchyOf(rows.at(-1));
      return place(defined(isLast ? name : `${name} ${hierarchy}`, { [kind === "rank" ? "rank" : "parent_share"]: base, hierarchy }));
    });
  };
  places.push(...values.map(placesOf));
  return { names, define, places };
};
