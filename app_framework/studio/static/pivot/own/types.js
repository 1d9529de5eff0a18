// The types of columns: the part of *Edit model* that corrects them, and their effect on the preview of a formula.
import { el } from "../dom.js";
import { TOKENS, isOverRows, piecesOf, splitEach, splitPer, unquoted } from "../model/formula.js";
import { makeSelect } from "./structure.js";

const CHOICES = { number: "Number", text: "Text", trimmed_text: "Trimmed text", date: "Date", year: "Year", unix_time: "Unix time" };
const INFERRED = { ...CHOICES, code: "Code", part: "Part of a date", flag: "Yes or no", time: "Time of day" };

const makeLine = (table, { column, inferred, chosen }, name) => {
  const others = Object.entries(CHOICES).filter(([type]) => type === chosen || (type === "trimmed_text" ? inferred === "text" : type !== inferred));
  const select = makeSelect(`Type of ${name}`, [["", `${INFERRED[inferred]} (inferred)`], ...others], chosen ?? "");
  const read = () => (select.value === (chosen ?? "") ? [] : [{ table, column, type: select.value || null }]);
  return { read, element: el("li", { class: "column-type" }, el("span", {}, column), select) };
};

// Returns the choice of each column's type, and a function that reads what has changed.
export const makeTypeChoices = ({ tables, main_table: mainTable }) => {
  const ordered = [...tables].sort((first, second) => Number(second.name === mainTable) - Number(first.name === mainTable));
  const groups = ordered.map(({ name, types }) => ({ name, own: types.filter(({ inferred }) => inferred !== "other").map((type) => makeLine(name, type, tables.length > 1 ? `${name}.${type.column}` : type.column)) }));
  const lines = groups.flatMap(({ own }) => own);
  const lists = groups.flatMap(({ name, own }) => [tables.length > 1 && el("p", { class: "type-table" }, name), el("ul", { "aria-label": `Column types of ${name}` }, own.map(({ element }) => element))]);
  const corrected = tables.flatMap(({ types }) => types.filter(({ chosen }) => chosen)).length;
  const read = () => {
    const types = lines.flatMap((line) => line.read());
    return types.length ? { types } : {};
  };
  const heading = el("summary", {}, corrected ? `Column types (${corrected} corrected)` : "Column types");
  return { read, element: el("details", {}, heading, lists) };
};

const PATHS = new RegExp(`(?:${TOKENS.source})(?:\\.(?:${TOKENS.source}))*(?:\\s*\\()?`, "giu");

// Returns a formula that reads columns as their corrected types. The model does so by itself, but a query does not.
export const convertColumns = (formula, { conversions = [], open_columns: columns = [] }) => {
  const convert = (path) => {
    const names = path.match(TOKENS).filter((token) => token !== ".").map(unquoted);
    const isOfMainTable = names.length === 1 && columns.some((column) => column.path.join(".") === names[0]);
    const fitting = conversions.filter(({ column, table, is_main: isMain }) => column === names.at(-1) && (names.length > 1 ? names.at(-2).endsWith(table) : isMain === isOfMainTable));
    return fitting.length ? `(${fitting[0].parts.join(path)})` : path;
  };
  return piecesOf(formula).map((piece) => {
    if (!conversions.length || !isOverRows(piece)) return piece;
    const per = splitPer(piece);
    const [call, each] = splitEach(piece);
    return per ? per.outer + per.inner.replace(PATHS, convert) + per.levels : call.replace(PATHS, convert) + each;
  }).join("");
};
