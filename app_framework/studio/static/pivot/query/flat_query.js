// A table as one query, for files and data links: a row for each cell.
import { BRANCH } from "../model/branches.js";
import { measuresOf, versusBranchOf, versusOf } from "../model/derived.js";
import { withAll, withHaving } from "./queries.js";
import { keepTopRows } from "./ranked_rows.js";
import { sharedBy } from "./scope.js";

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
  if (top === null || !rows.length) return query;
  // The node applies a limit within each branch.
  if (shown.some(({ isMore, row }) => isMore && rows[row.depth] === BRANCH)) throw new Error("A link cannot have only the top branches. Filter the branches, or show all rows.");
  // A level that has few members now may get more, so each one is cut. Only the innermost can be cut without ranks.
  const isOpened = (depth) => layout.opened.some(({ length }) => length === depth);
  const last = rows.length - 1;
  const cutsLast = isRepeatable && !isOpened(last) && rows[last] !== BRANCH;
  const depths = [...rows.keys()].filter((depth) => rows[depth] !== BRANCH && !(depth === 0 && isOpened(0)) && !(depth === last && cutsLast));
  const limit = last ? { top: { count: top, per: rows.slice(0, -1) } } : { limit: top };
  return { ...keepTopRows(query, layout, cube, depths), ...(cutsLast ? limit : {}) };
};
