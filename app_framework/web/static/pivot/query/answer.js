// Asks a cube for the cells of a layout, and refuses what is too large for a page.
import { comparisonOf, measuresOf } from "../model/derived.js";
import { describeDays } from "../model/filter.js";
import { Grid } from "./grid.js";
import { RefusedError, ask, keyOf, queriesOf } from "./queries.js";

const check = (cube, layout, grid, answers) => {
  const columns = grid.shownColumns(layout, layout.values.map((name) => comparisonOf(name, cube.fields))).length;
  const cells = answers.reduce((sum, { rows }) => sum + rows.length, 0) * grid.measures;
  const refusal = (what, most) => new RefusedError({ code: "TOO_LARGE", detail: `This table has more than ${most.toLocaleString()} ${what} (studio.max-${what}). Filter it, or use fewer levels.` }, 413);
  if (columns > cube.columns_max) throw refusal("columns", cube.columns_max);
  if (cells > cube.cells_max) throw refusal("cells", cube.cells_max);
};

// Returns {layout, key, answers, grid, elapsed}.
export const answerOf = async (cube, layout, signal) => {
  const started = performance.now();
  const queries = queriesOf(layout, cube);
  const answers = await ask(cube, queries, signal);
  const grid = new Grid(layout, queries, answers, measuresOf(layout, cube));
  check(cube, layout, grid, answers);
  if (layout.top !== null) await (await import("./others.js")).addOthers(cube, layout, grid, answers[0], signal);
  return { layout, key: keyOf(layout, cube), answers, grid, elapsed: performance.now() - started };
};

// The documents that an answer lacks because they are in conflict, as a sentence; empty if there are none.
export const describeLeftOut = ({ leftOut = {} }) => {
  const tables = Object.entries(leftOut).map(([table, count]) => `${count.toLocaleString()} ${count === 1 ? "document" : "documents"} of ${table}`);
  return tables.length ? `Without ${tables.join(" and ")}, which are in conflict.` : "";
};

// The days that each relative period of an answer stood for.
export const describePeriods = ({ periods = [] }) => periods.map((period) => `${period.relative}: ${describeDays(period)}`);

const nodesOf = ({ missing }) => (missing ?? []).map(({ node, members }) => {
  const which = Object.entries(members ?? {}).map(([level, names]) => `${level} ${names.map((name) => name ?? "N/A").join(", ")}`);
  return which.length ? `${node} (${which.join("; ")})` : node;
}).join(" and ");

// What a partial answer lacks, as a sentence.
export const describeMissing = (answer) => `They are missing the data on ${nodesOf(answer) || "unavailable nodes"}.`;

// Why a query has no answer now, as a sentence.
export const describeAway = (error) => (nodesOf(error) ? `Node ${nodesOf(error)} is away.` : error.message);
