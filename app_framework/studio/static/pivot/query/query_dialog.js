// The dialog with the queries of a table: each with its plan, its SQL, and a command that sends it.
import { addressOfPath } from "../../request.js";
import { el, one } from "../dom.js";
import { post, queriesOf } from "./queries.js";

const part = (heading, text) => [el("h3", {}, heading), el("pre", { tabindex: 0 }, el("code", {}, text))];

const quoteForPosix = (word) => `'${word.replaceAll("'", "'\\''")}'`;
const quoteForWindows = (word) => `"${word.replace(/(\\+)(?="|$)/g, "$1$1").replaceAll('"', '""')}"`;

// Returns the command that sends a query. JSON escapes the characters that a shell would read even inside quotes.
export const writeCurl = (url, query, isWindows) => {
  const quote = isWindows ? quoteForWindows : quoteForPosix;
  const body = JSON.stringify(query).replace(isWindows ? /[%!$`]/g : /'/g, (letter) => `\\u00${letter.charCodeAt(0).toString(16)}`);
  return `${isWindows ? "curl.exe" : "curl"} ${/^[\w:/.%-]+$/.test(url) ? url : quote(url)} -d ${quote(body)}`;
};

// `grid` is that of the layout, if it has an answer. The queries of its earlier period follow.
export const showQuery = async (cube, grid, layout) => {
  const queries = [...queriesOf(layout, cube), ...(grid?.earlier ? queriesOf(grid.earlier.layout, { ...cube, fields: grid.earlier.fields }) : [])].map(({ query }) => query);
  const answers = await Promise.all(queries.map(async (query) => (await post(cube, "explain", query)).json()));
  const written = (query) => `{${Object.entries(query).map(([name, value]) => `"${name}": ${JSON.stringify(value)}`).join(",\n ")}}`;
  const parts = queries.flatMap((query, at) => [
    ...part(queries.length > 1 ? `Query ${at + 1} of ${queries.length}` : "Query", written(query)),
    ...part(`Plan \u00b7 ${answers[at].elapsed_ms.toFixed(1)} ms`, answers[at].plan),
    ...part("SQL", answers[at].sql),
    ...(answers[at].parameters.length ? part("Bound values", JSON.stringify(answers[at].parameters)) : []),
    ...part("On the command line", writeCurl(`${location.origin}${addressOfPath("/cubes")}/${encodeURIComponent(cube.name)}/query`, query, /Windows/.test(navigator.userAgent))),
  ]);
  one("explained").querySelector("[data-told]").replaceChildren(...parts);
  one("explained").showModal();
};
