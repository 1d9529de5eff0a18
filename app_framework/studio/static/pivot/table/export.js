// Takes the table out of the page: as a file, as copied cells, and as an address that a spreadsheet reads again. What leaves
// the page is what it shows: its rows, columns and order, with all digits of its numbers.
import { addressOfPath, request } from "../../request.js";
import { describeMissing, describePeriods, listHints } from "../query/answer.js";
import { measuresOf } from "../model/derived.js";
import { describeFilter, describeOnly } from "../model/filter.js";
import { NOT_AVAILABLE, isNumeric, writerOf } from "../model/format.js";
import { nameOfTop, toHash } from "../model/layout.js";
import { findBranch } from "../model/scenario.js";
import { withoutComparison } from "../period/comparison.js";
import { rowsQuery, wholeQuery } from "../query/flat_query.js";
import { RefusedError, post, toJson } from "../query/queries.js";
import { lineageOf, nameInOutline, namesOf } from "../tree/outline.js";
import { putOnClipboard, textCell } from "./clipboard.js";
import { say } from "../model/language.js";

export const XLSX = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet";

export const save = (blob, name) => {
  const file = URL.createObjectURL(blob);
  const link = document.createElement("a");
  Object.assign(link, { href: file, download: name });
  link.click();
  setTimeout(() => URL.revokeObjectURL(file), 60_000);
};

// A spreadsheet finds the direction of each cell by itself, and may print the signs that isolate it on a page.
export const withoutIsolates = (text) => text.replace(/[\u2067\u2069]/g, "");

// Members in files do not depend on the language of the reader, unless the model has a format for them.
const exact = (member) => (member === null ? say(NOT_AVAILABLE) : String(member));
const exactWriterOf = (field) => (field.format || field.ranges ? (member) => withoutIsolates(writerOf(field)(member)) : exact);
// A range is exported by its name. Other members keep their types.
const memberIn = (field, member) => (field.ranges ? exactWriterOf(field)(member) : (member ?? say(NOT_AVAILABLE)));

// ---- the table as values ----

// Returns the rows of a shown table as [{isTotal, values}]. The names of the rows come first, one for each of their levels.
const valuesOf = ({ rows, columns, grid, layout, fields }) => rows.filter(({ isMore, isBlank, others }) => (!isMore || others) && !isBlank).map(({ row, others }) => {
  const names = [...lineageOf(row).map((each, at) => nameInOutline(each, memberIn(fields.get(layout.rows[at]), each.member))), ...(others ? [say("Others")] : [])];
  const above = layout.rows.slice(names.length).map((_, at) => (at === 0 && !others ? say("Total") : ""));
  const outline = row.indent === undefined ? {} : { depth: row.indent + (others ? 1 : 0) };
  return { isTotal: above.length > 0 && !others, ...outline, values: [...names, ...above, ...columns.map((column) => grid.value(others ?? row, column) ?? null)] };
});

// Returns the lines above the rows: one for each level of the columns, and one for the values if there are several. The name of
// a member stands above its first column.
const headsOf = ({ columns, layout, fields }) => {
  const hasMeasures = layout.values.length > 1 || !layout.columns.length;
  const lines = layout.columns.map((name, level) => {
    const write = exactWriterOf(fields.get(name));
    const texts = columns.map(({ member }) => (member.depth > level ? nameInOutline(lineageOf(member)[level], write(member.path[level])) : member.depth === level ? say("Total") : ""));
    const paths = columns.map(({ member }) => JSON.stringify(member.path.slice(0, level + 1)) + (member.depth <= level));
    return hasMeasures || level < layout.columns.length - 1 ? texts.map((text, at) => (at && paths[at] === paths[at - 1] ? "" : text)) : texts;
  });
  if (hasMeasures) lines.push(columns.map(({ measure }) => fields.get(layout.values[measure]).caption));
  return lines.map((line, at) => [...layout.rows.map((name) => (at === lines.length - 1 ? fields.get(name).caption : "")), ...line]);
};

// What an answer lacks, as a sentence; empty if it lacks nothing.
const remarkOf = (answer, { marks } = {}) => [answer.partial && `${say("Partial.")} ${describeMissing(answer)}`, ...(marks?.notes ?? [])].filter(Boolean).join(" ");
// Programs read plain cells, so these have a line about periods only if it explains a comparison.
const lastLineOf = (answers, { grid }) => withoutIsolates([remarkOf(answers[0], grid.earlier ? grid : {}), grid.ranking?.note, ...listHints(answers, grid.fields)].filter(Boolean).join(" "));

const aboutOf = ({ cube, grid, layout, answers, at, fields }) => [
  ["cube", cube.caption],
  ["values", layout.values.map((name) => fields.get(name).caption).join("; ")],
  ...Object.entries({ ...layout.where, ...layout.having }).map(([name, filter]) => [`filter: ${fields.get(name)?.caption ?? name}`, describeFilter(filter, fields.get(name) ?? {}, Infinity, fields.get(name)?.ranges ? undefined : exact)]),
  ...(layout.only.length ? [["only", describeOnly(layout.only, fields)]] : []),
  ...describePeriods(answers[0]).map((text, number) => [number ? `period ${number + 1}` : "period", text]),
  ...Object.entries(layout.define).filter(([, { formula }]) => formula).map(([name, { formula }]) => [`formula: ${name}`, formula]),
  ...(findBranch(layout) ? [["branch", findBranch(layout)]] : []),
  ...(layout.top === null ? [] : [["rows", `the ${nameOfTop(layout.sort).toLowerCase()} ${layout.top} of each group`]]),
  ...(grid.ranking ? [["ranking", grid.ranking.note || grid.ranking.column]] : []),
  ...(layout.zone || cube.time_zone ? [["times in", layout.zone ?? cube.time_zone]] : []),
  ["read at", at.toISOString()],
  ...Object.entries(answers[0].versions).map(([node, version]) => [`version of ${node}`, String(version)]),
  ...listHints(answers).map((hint) => ["hint", hint]),
  ...(remarkOf(answers[0], grid) ? [["incomplete", remarkOf(answers[0], grid)]] : []),
  ["link", new URL(toHash(withoutComparison(layout)), location.href).href],
];

// ---- files ----

const typeOf = ({ role, type, format, ranges }) => ({ role, type: ranges ? "string" : type, format: format ?? null });

// The page keeps long numbers as texts, which a spreadsheet would not add up. Only a member that would lose digits stays one.
const inWorkbook = (value, { role, type }) => {
  if (Array.isArray(value)) return JSON.stringify(value);
  if (typeof value !== "string" || !isNumeric(type) || value === "" || !Number.isFinite(Number(value))) return value;
  return role === "measure" || value.replace(/\D/g, "").replace(/^0+|0+$/g, "").length <= 15 ? Number(value) : value;
};

// Returns the cells of a table for a worksheet, with the field of each column.
export const sheetOf = (table) => {
  const { layout, fields } = table;
  const names = [...layout.rows, ...table.columns.map(({ measure }) => layout.values[measure])];
  return { fields: names.map((name) => fields.get(name)), heads: headsOf(table), rows: valuesOf(table) };
};

// Returns the table as a workbook. `shown` is what the page shows.
export const workbookOf = (table, shown) => requestWorkbook(shown.cube, { ...sheetOf(table), name: shown.cube.caption, about: Object.fromEntries(aboutOf({ ...shown, layout: table.layout, fields: table.fields })) });

// Returns a worksheet as a workbook, which the node writes.
export const requestWorkbook = async (cube, { fields, ...sheet }) => {
  const columns = fields.map(typeOf);
  const rows = sheet.rows.map((row) => ({ ...row, values: row.values.map((value, at) => inWorkbook(value, columns[at])) }));
  const document = { ...sheet, columns, rows };
  const answer = await request(`/studio/cubes/${encodeURIComponent(cube.name)}/workbook`, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(document) });
  if (!answer.ok) throw new RefusedError(await answer.json(), answer.status);
  return answer.blob();
};

// The rows of the table as texts: every number with all of its digits, every text as text.
export const cellsOf = (table, answers) => {
  const { columns, layout, fields, numeric } = table;
  const heads = headsOf({ ...table, layout: { ...layout } });
  const path = ({ member }) => [...namesOf(member, (each, at) => memberIn(fields.get(layout.columns[at]), each)), ...(member.depth < layout.columns.length ? [say("Total")] : [])];
  const isPlain = layout.values.length === 1 && layout.columns.length > 0;
  const names = columns.map((column) => [...(layout.columns.length ? path(column) : []), ...(isPlain ? [] : [fields.get(layout.values[column.measure]).caption])].join(" / "));
  const isNumber = [...layout.rows.map(() => false), ...columns.map(({ measure }) => numeric[measure])];
  const lines = valuesOf(table).map(({ values }) => values.map((value, at) => (isNumber[at] ? String(value ?? "") : textCell(value ?? ""))));
  return [[...heads.at(-1).slice(0, layout.rows.length), ...names].map(textCell), ...lines, ...(lastLineOf(answers, table) ? [[lastLineOf(answers, table)]] : [])];
};

const quoted = (cell) => (/[",\r\n]/.test(cell) ? `"${cell.replaceAll('"', '""')}"` : cell);

// The mark at the beginning tells spreadsheets that the file is UTF-8.
export const toCsv = (lines) => new Blob([`\ufeff${lines.map((line) => `${line.map(quoted).join(",")}\r\n`).join("")}`], { type: "text/csv" });

export const fileOf = async (cube, layout, accept) => (await post(cube, "query", wholeQuery(layout, cube), { accept })).blob();

// Returns the rows that the number of a `Cell` counts, with the statement that computes it, as a zip file.
export const proofOf = async (cell) => {
  const { cube, layout, members, value, row } = cell;
  const { names, define, places } = measuresOf({ ...layout, values: [value] }, cube);
  const query = { measures: [names[places[0][row.depth] ?? 0]], levels: Object.keys(members), ...cell.request({ values: [value], define }) };
  return (await post(cube, "prove", query, { accept: "application/zip" })).blob();
};

// Returns the address of the rows of the table, which can be opened without this page.
export const makeDataLink = async (cube, { layout, rows }, format) => {
  const query = rowsQuery(layout, cube, rows);
  // Only the node knows whether it can rank by these measures and levels.
  if (layout.top !== null && query.having) await post(cube, "query", { ...query, limit: 0 });
  // A list whose names would be misread is written as JSON.
  const isPlain = (name) => !/,|^[-[\s]|\s$/.test(name);
  const list = (names) => (names?.every(isPlain) ? names.join(",") : JSON.stringify(names));
  const order = query.order?.every(({ by }) => isPlain(by)) ? query.order.map(({ by, descending }) => (descending ? `-${by}` : by)).join(",") : JSON.stringify(query.order);
  const documents = ["where", "any", "having", "top", "define"].filter((name) => query[name]).map((name) => [name, toJson({ [name]: query[name] }, cube).slice(name.length + 4, -1)]);
  const given = [...["measures", "levels", "all-members"].map((name) => [name, list(query[name])]), ["order", order], ...documents, ...["unavailable", "limit", "time-zone", "branch", "timeout"].map((name) => [name, query[name]]), ["format", format]];
  return `${location.origin}${addressOfPath("/cubes")}/${encodeURIComponent(cube.name)}/query?${given.filter(([, value]) => value).map(([name, value]) => `${name}=${encodeURIComponent(value).replaceAll("%2C", ",")}`).join("&")}`;
};

// ---- the clipboard ----

export const copyTable = (table, answers) => {
  const lines = valuesOf(table).map(({ values }) => values.map((value, at) => (value !== null && at >= table.layout.rows.length && table.numeric[table.columns[at - table.layout.rows.length].measure] ? { number: value } : value)));
  const branch = findBranch(table.layout); // copied cells have no file whose name could tell it
  const remark = [branch && `Branch: ${branch}.`, lastLineOf(answers, table)].filter(Boolean).join(" ");
  const put = (event) => putOnClipboard(event, [...headsOf(table), ...lines, ...(remark ? [[remark]] : [])]);
  document.addEventListener("copy", put, { capture: true, once: true });
  if (!document.execCommand("copy")) throw new Error("This browser does not allow access to the clipboard.");
};
