// A table as one query, for files and data links: a row for each cell.
import { BRANCH } from "../model/branches.js";
import { measuresOf, versusBranchOf, versusOf } from "../model/derived.js";
import { withAll, withHaving } from "./queries.js";
import { sharedBy } from "./scope.js";

const GROUPS_MAX = 30; // of which a link names the rows
const NAMED_ROWS = "rows here 0"; // the measure by which it does so

// Returns one query with all cells of a layout, for files and addresses. It has no numbers of an earlier period.
export const wholeQuery = (layout, cube) => {
  const { names, define, places } = measuresOf(layout, cube);
  const levels = [...layout.rows, ...layout.columns];
  const isSliced = levels.some((name) => cube.fields.get(name)?.slicing);
  const measures = [...new Set(places.map((depths) => names[depths.at(-1)]))];
  // The table filters a row by its total, which is as many levels above a cell as the columns have.
  const having = Object.fromEntries(Object.entries(layout.having).map(([measure, filter]) => [layout.columns.reduce((below, level) => {
    if (cube.fields.get(level)?.slicing) throw new Error(`${cube.fields.get(level).caption} has no total to filter by. Move it to the rows, or remove the filter by ${cube.fields.get(measure).caption}.`);
    const name = `${below} without ${level}`.replaceAll(".", " ");
    define[name] = { parent_value: below };
    return name;
  }, measure), filter]));
  const query = withAll({ measures, levels, ...(levels.length && !isSliced ? { totals: "all" } : {}), ...sharedBy(layout, cube, { define }) }, layout);
  return withHaving(query, { having: layout.rows.length ? having : {} });
};

// Whether one value of a query orders the rows of a group. The page itself compares periods and branches.
export const isRankedByNode = ({ columns, sort }, fields) => !columns.length && !(sort?.by && (versusOf(sort.by) || versusBranchOf(sort.by, fields)));

// Returns the query that has the rows of a table, in their order and without totals. The order of groups needs their numbers, so
// it has them as columns of their own: `flights of origin`. `shown` are the rows of the table.
export const rowsQuery = (shownLayout, cube, shown) => {
  const { depth, toggled } = shownLayout;
  const isClosed = depth !== null && !toggled.length && depth < shownLayout.rows.length && !Object.keys(shownLayout.having).length;
  const layout = isClosed ? { ...shownLayout, rows: shownLayout.rows.slice(0, depth) } : shownLayout;
  const { rows, columns, sort, top, values } = layout;
  const { totals, ...query } = wholeQuery(layout, cube);
  const { names, places } = measuresOf(layout, cube);
  if (sort && sort.by === null) query.order = rows.map((by) => ({ by, descending: sort.descending }));
  const isByPeriod = Boolean(sort?.by && versusOf(sort.by));
  const measure = sort && sort.by !== null && !isByPeriod ? names[places[values.indexOf(sort.by)]?.at(-1)] : undefined;
  if (measure !== undefined && totals === "all") {
    const at = Object.fromEntries((sort.at ?? []).map((member, level) => [columns[level], member]));
    const define = { ...query.define };
    let value = measure;
    const place = (name, body) => {
      define[name] = body;
      value = name;
    };
    if (sort.at?.length) place(`${measure} at ${sort.at.join(" ")}`, { at: measure, members: at });
    const levels = [...rows, ...columns];
    const order = [];
    for (let length = levels.length; length > 0; length -= 1) {
      if (length <= rows.length) order.unshift({ by: value, descending: sort.descending }, { by: rows[length - 1], descending: false });
      if (length > 1) place(`${measure} of ${levels[length - 2]}`, { parent_value: value });
    }
    const needed = order.filter(({ by }) => Object.hasOwn(define, by) && !query.measures.includes(by)).map(({ by }) => by);
    Object.assign(query, { order, measures: [...query.measures, ...needed] }, Object.keys(define).length ? { define } : {});
  }
  const isRepeatable = isRankedByNode(layout, cube.fields);
  // A slicing level leaves no totals to order groups by.
  if (measure !== undefined && !totals && isRepeatable) query.order = [...rows.slice(0, -1).map((by) => ({ by, descending: false })), { by: measure, descending: sort.descending }];
  const cut = shown.filter(({ isMore }) => isMore).map(({ row }) => row.depth);
  if (!cut.length) return query;
  // The node applies a limit within each branch.
  if (rows.includes(BRANCH) && (cut.includes(rows.indexOf(BRANCH)) || !isRepeatable || layout.opened.length || cut.some((each) => each < rows.length - 1))) throw new Error("A link cannot have these top rows of each branch. Move Branch to the columns, or show all rows.");
  if (isRepeatable && rows.length === 1) return { ...query, limit: top };
  if (isRepeatable && !layout.opened.length && cut.every((each) => each === rows.length - 1)) return { ...query, top: { count: top, per: rows.slice(0, -1) } };
  // The node cannot find these rows again, so the query names them. A filter would change their shares of the total.
  const groups = new Map();
  for (const { row } of shown.filter(({ row: each, isMore }) => !isMore && each.depth === rows.length)) groups.set(row.parent, [...(groups.get(row.parent) ?? []), row.member]);
  if (groups.size > GROUPS_MAX) throw new Error(`A link can have the first rows of ${GROUPS_MAX} groups. Show all rows, or remove a level.`);
  const define = { ...query.define, "rows here": { count: "*" } };
  const kept = [...groups].map(([parent, members], at) => {
    define[`rows here ${at + 1}`] = { filter: "rows here", where: { ...Object.fromEntries(parent.path.map((member, level) => [rows[level], member])), [rows.at(-1)]: members } };
    return `"rows here ${at + 1}"`;
  });
  define[NAMED_ROWS] = { formula: kept.join(" + ") };
  return { ...query, define, having: { ...query.having, [NAMED_ROWS]: { above: 0 } } };
};

// Whether a query of `rowsQuery` names the rows of a top list, instead of ranking them.
export const namesRows = (query) => Object.hasOwn(query.having ?? {}, NAMED_ROWS);
