// Values that show a measure as something else: `flights~total` is its share of the total. The cube computes them all;
// a query defines them in the measure language of models.
import { writerOf } from "./format.js";

const SHARES = { total: "% of total", parent: "% of parent" };
// Measures along the dates of a cube: the caption, and the definition.
const ALONG = {
  running: ["running total", (of, level) => ({ cumulative: of, level })],
  week: ["last 7 days", (of, level) => ({ cumulative: of, level, window: "P7D" })],
  closing: ["on the last day", (of, level) => ({ closing: of, level })],
};
// Numbers of a measure that is an array, such as the result in each scenario.
const OF_ARRAYS = { lowest: ["mean of lowest 5%", (of) => `array_avg(array_lowest(${of}, 0.05))`] };
// `flights~from:{"month":1}` is the difference from January, `flights~change:{"month":1}` the same in percent.
const SPLIT = /^(.+?)~(total|parent|rank|lowest|(previous|running|week|closing|from|change):(.+))$/s;
const VERSUS = { from: "difference from", change: "% change from" };

// The members with which a value is compared, by level.
const comparedWith = (text, fields) => {
  try {
    const members = JSON.parse(text);
    return typeof members === "object" && members !== null && Object.keys(members).length && Object.keys(members).every((level) => fields.hasPlain(level)) ? members : null;
  } catch {
    return null;
  }
};

const read = (name, fields) => {
  const found = SPLIT.exec(name);
  if (!found || !fields.hasPlain(found[1])) return null;
  const kind = found[3] ?? found[2];
  const members = kind in VERSUS ? comparedWith(found[4], fields) : undefined;
  if (members === null || (members === undefined && found[4] && !fields.hasPlain(found[4]))) return null;
  return { base: found[1], kind, level: members ? Object.keys(members).at(-1) : found[4], members };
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
  const base = fields.get(found.base);
  const named = (derived, more = {}) => ({ ...base, name, caption: `${base.caption}, ${derived}`, derived, ...more });
  if (found.kind === "rank") return named("rank", { type: "int64", format: "#,##0" });
  if (OF_ARRAYS[found.kind]) return named(OF_ARRAYS[found.kind][0], { type: "double" });
  if (found.members) {
    const member = writerOf(fields.get(found.level))(found.members[found.level]);
    return named(`${VERSUS[found.kind]} ${member}`, found.kind === "change" ? { type: "double", format: "0.0%" } : {});
  }
  if (found.kind === "previous") return named(`change since previous ${fields.get(found.level).caption}`);
  if (ALONG[found.kind]) return named(ALONG[found.kind][0]);
  return named(SHARES[found.kind], { type: "double", format: "0.0%" });
};

// Whether the members of a level follow each other in time, as its type or its names tell: `order_month`, `Order date`.
const PERIODS = /(^|[^a-z])(year|quarter|month|week|weekday|day|date|hour|time|calendar|jahr|quartal|monat|woche|tag|datum|stunde|zeit)s?([^a-z]|$)/i;
export const isTime = (field) => field?.role === "level" && (/^(date|time)/.test(field.type) || [field.short, field.name, field.dimension].some((name) => PERIODS.test(name) && !/zone/i.test(name)));

export const baseOf = (name) => SPLIT.exec(name)?.[1] ?? name;

// What a value can also be shown as: [[caption, name]].
export const derivationsOf = (name, layout, fields) => {
  const base = baseOf(name);
  const date = [...fields.values()].find(({ role, type, visible }) => role === "level" && type === "date" && visible);
  const along = date ? Object.entries(ALONG).map(([kind, [caption]]) => [`Add ${caption}`, `${base}~${kind}:${date.name}`]) : [];
  const asked = ([, each]) => !layout.values.includes(each);
  if (fields.get(base)?.type.endsWith("[]")) {
    const last = along.filter(([, each]) => each.startsWith(`${base}~closing:`));
    return [...Object.entries(OF_ARRAYS).map(([kind, [caption]]) => [`Add ${caption}`, `${base}~${kind}`]), ...last].filter(asked);
  }
  const levels = [...layout.rows, ...layout.columns].filter((level) => isTime(fields.get(level)));
  const previous = levels.map((level) => [`Add change since previous ${fields.get(level).caption}`, `${base}~previous:${level}`]);
  return [["Add % of total", `${base}~total`], ["Add % of parent", `${base}~parent`], ["Add rank", `${base}~rank`], ...previous, ...along].filter(asked);
};

// Returns the measures for the rows that a group at a depth does not show, one for each value; null where the rest of a group has
// no such value, as it has no rank.
export const othersOf = (layout, { fields }, depth) => {
  const levels = layout.rows.slice(0, depth + 1);
  const define = {};
  const own = Object.entries(layout.where).filter(([level]) => levels.includes(level));
  const names = layout.values.map((value) => {
    const found = read(value, fields);
    if (!found) return value;
    const name = value.replaceAll(".", " ");
    if (found.kind === "total") {
      // The total is that of the table, so it has the filters of the reader and not the one that leaves the others.
      const base = own.length ? `${name} here` : found.base;
      if (own.length) define[base] = { filter: found.base, where: Object.fromEntries(own) };
      define[`${name} whole`] = { total: base, hierarchy: hierarchiesOf(layout, fields), ignore: levels };
      define[name] = { formula: `${quoted(found.base)} / ${quoted(`${name} whole`)}` };
      return name;
    }
    if (!found.members || layout.rows.includes(found.level)) return null;
    return Object.assign(define, measuresOf({ ...layout, rows: [], values: [value] }, { fields }).define) && name;
  });
  return { names, define };
};

// Whether a value makes sense in a layout: a change needs the level along which it is.
export const isPossible = (name, { rows, columns }) => {
  const [, , , kind, level] = SPLIT.exec(name) ?? [];
  const needed = kind === "previous" ? [level] : kind in VERSUS ? Object.keys(JSON.parse(level)) : [];
  return needed.every((each) => rows.includes(each) || columns.includes(each));
};

// The members with which a value compares, null if it does not.
export const comparisonOf = (name, fields) => read(name, fields)?.members ?? null;

const hierarchiesOf = ({ rows, columns }, fields) => [...new Set([...rows, ...columns].filter((level) => !fields.get(level)?.slicing).map((level) => fields.get(level)?.id))].filter(Boolean);
const quoted = (name) => `"${name.replaceAll('"', '""')}"`;

// Returns the measures to query, their definitions, and for each value the position of its measure by the depth of a row:
// the parent and the siblings of a row depend on its level.
export const measuresOf = ({ rows, columns, values, where = {} }, { fields }) => {
  const [names, define, places] = [[], {}, []];
  const hierarchyOf = (level) => fields.get(level)?.id;
  const hierarchies = hierarchiesOf({ rows, columns }, fields);
  const place = (name) => {
    if (!names.includes(name)) names.push(name);
    return names.indexOf(name);
  };
  const defined = (name, body) => {
    const safe = name.replaceAll(".", " ");
    define[safe] = body;
    return safe;
  };
  // A filter that leaves out the member to compare with does not apply to it.
  const there = (value, { base, members }) => {
    const levels = Object.keys(members);
    if (levels.every((level) => where[level] === undefined || [where[level]].flat().includes(members[level]))) return { at: base, members };
    return { total: defined(`${value} only`, { filter: base, where: members }), hierarchy: [...new Set(levels.map(hierarchyOf))], ignore: levels };
  };
  for (const value of values) {
    const found = read(value, fields);
    const depths = Array.from({ length: rows.length + 1 }, (_, depth) => depth);
    if (!found) places.push(depths.map(() => place(value)));
    else if (found.kind === "total") {
      const name = defined(value, { share: found.base, hierarchy: hierarchies });
      places.push(depths.map(() => place(name)));
    } else if (OF_ARRAYS[found.kind]) {
      const name = defined(value, { formula: OF_ARRAYS[found.kind][1](quoted(found.base)) });
      places.push(depths.map(() => place(name)));
    } else if (ALONG[found.kind]) {
      const name = defined(value, ALONG[found.kind][1](found.base, found.level));
      places.push(depths.map(() => place(name)));
    } else if (found.members) {
      // A sum without rows is 0, a mean without rows is none.
      const term = (measure) => (fields.get(found.base).additive ? `coalesce(${quoted(measure)}, 0)` : quoted(measure));
      const before = term(defined(`${value} there`, there(value, found)));
      const base = term(found.base);
      const name = defined(value, { formula: found.kind === "from" ? `${base} - ${before}` : `(${base} - ${before}) / ${before}` });
      // Above the level of the member, there is nothing to compare.
      const depth = rows.indexOf(found.level);
      places.push(depths.map((each) => (each > depth ? place(name) : null)));
    } else if (found.kind === "previous") {
      // If only some members are here, the one before is the one before in the table.
      const shown = where[found.level] === undefined ? found.base : defined(`${value} here`, { filter: found.base, where: { [found.level]: where[found.level] } });
      const before = defined(`${value} before`, { shift: shown, level: found.level });
      const name = defined(value, { formula: `${quoted(found.base)} - ${quoted(before)}` });
      places.push(depths.map(() => place(name)));
    } else {
      const language = found.kind === "rank" ? "rank" : "parent_share";
      places.push(depths.map((depth) => {
        const hierarchy = hierarchyOf((rows.length ? rows : columns)[Math.max(0, depth - 1)]) ?? hierarchies[0];
        if (!hierarchy) return place(defined(value, { formula: `${quoted(found.base)} * 0 + 1` }));
        const isLast = depth === rows.length || hierarchy === hierarchyOf(rows.at(-1));
        return place(defined(isLast ? value : `${value} ${hierarchy}`, { [language]: found.base, hierarchy }));
      }));
    }
  }
  return { names, define, places };
};
