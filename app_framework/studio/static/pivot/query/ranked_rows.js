// Lets the node find the rows of a top list by itself, so that a data link has the top of the day on which it is read.
import { BRANCH } from "../model/branches.js";
import { baseOf, measuresOf, versusBranchOf, versusOf } from "../model/derived.js";
import { quoted } from "../model/formula.js";

const UNRANKED = 1_000_000_000; // the place of a row without a number, after all others

// Returns a query with only the cells whose rows are among the top of their groups at some depths.
export const keepTopRows = (query, layout, cube, depths) => {
  if (!depths.length) return query;
  const define = { ...query.define };
  const having = { ...query.having };
  for (const depth of depths) {
    const obstacle = findObstacle(layout, cube.fields, depth);
    if (obstacle) throw new Error(`A link could not find these top rows again. ${obstacle}, or show all rows.`);
    let count = 0;
    const add = (body) => {
      count += 1;
      const name = `top ${depth + 1}-${count}`;
      define[name] = body;
      return name;
    };
    having[definePlace(layout, cube, depth, add)] = { to: layout.top };
  }
  return { ...query, define, having };
};

const listBelow = ({ rows, columns }, depth) => [...rows.slice(depth + 1), ...columns];
const nameSorted = ({ sort, columns }) => Object.fromEntries((sort?.at ?? []).slice(0, columns.length).map((member, at) => [columns[at], member]));

// Returns why no measure can rank the rows at a depth, and what to do about it; nothing if one can.
const findObstacle = (layout, fields, depth) => {
  const { rows, sort, having } = layout;
  const level = fields.get(rows[depth]);
  const below = listBelow(layout, depth).map((name) => fields.get(name));
  if (sort?.by && (versusOf(sort.by) || versusBranchOf(sort.by, fields))) return "Only this page computes the comparison that ranks them. Sort by another value";
  if (below.some(({ name }) => name === BRANCH)) return "A query cannot rank rows by another branch. Make Branch the first level of the rows";
  const sliced = below.find(({ name, slicing, elements }) => elements || (slicing && !Object.hasOwn(nameSorted(layout), name)));
  if (sliced) return `${sliced.caption} has no total that ranks them. Make it the first level of the columns and sort by one of these`;
  const order = [...fields.keys()];
  const finer = rows.slice(0, depth).map((name) => fields.get(name)).find(({ id, name }) => id === level.id && order.indexOf(name) > order.indexOf(level.name));
  if (finer) return `A query ranks the finest level of a hierarchy. Put ${level.caption} before ${finer.caption}`;
  const [filtered] = Object.keys(having);
  if (filtered && depth === rows.length - 1) return `A rank also counts the rows that are filtered out. Remove the filter by ${fields.get(filtered).caption}`;
  if (sort?.by === null && level.has_order) return `A query cannot rank the members of ${level.caption} in their own order. Sort by a value`;
};

// Returns the measure by which each cell knows the place of its row at a depth. `add` defines a measure, and returns its name.
const definePlace = (layout, cube, depth, add) => {
  const { rows, sort, values, opened } = layout;
  const { names, places } = measuresOf(layout, cube);
  const hierarchy = cube.fields.get(rows[depth]).id;
  const rank = (measure, ascending) => add({ rank: measure, hierarchy, ascending });
  const findMeasure = (value) => names[places[values.indexOf(value)]?.[depth + 1]];
  const sorted = Object.entries(nameSorted(layout));
  const isSlicing = (level) => cube.fields.get(level).slicing;
  const inColumn = Object.fromEntries(sorted.filter(([level]) => !isSlicing(level)));
  const inSlice = Object.fromEntries(sorted.filter(([level]) => isSlicing(level)));
  const readAt = (measure, members) => (Object.keys(members).length ? add({ at: measure, members }) : measure);

  // As in the table, the totals decide among equal rows, and then the members. So no two rows share a place.
  const by = sort?.by === null ? null : (sort?.by ?? values[0]);
  const ascending = sort ? !sort.descending : false;
  const own = findMeasure(by);
  const keys = by === null ? [] : [...new Set([own && readAt(own, inColumn), own, findMeasure(baseOf(by))])].filter(Boolean);
  const counted = add({ count: "*" });
  const member = add({ max_member: counted, level: rows[depth] });
  const ranks = [...keys.map((key) => rank(key, ascending)), rank(member, by !== null || ascending)];
  const terms = ranks.map((name) => `coalesce(${quoted(name)}, ${UNRANKED})`);
  let place = terms.length === 1 ? add({ formula: terms[0] }) : null;
  for (const term of terms.slice(1)) place = rank(add({ formula: `${place ? quoted(place) : terms[0]} * CAST(${UNRANKED + 1} AS BIGINT) + ${term}` }), true);

  const groups = opened.filter(({ length }) => length === depth).map((path) => Object.fromEntries(path.map((each, at) => [rows[at], each])));
  if (groups.length) place = add({ formula: `CASE WHEN ${quoted(add({ filter: counted, any: groups }))} > 0 THEN 1 ELSE ${quoted(place)} END` });
  // A rank within a column would leave out the rows that have no cell in it, so each cell reads the rank of its row's total.
  for (const level of listBelow(layout, depth)) if (!isSlicing(level)) place = add({ parent_value: place });
  return readAt(place, inSlice);
};
