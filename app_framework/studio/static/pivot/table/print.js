// Prints the whole table. The screen has only the part that is looked at, and paper cannot scroll: so columns that do not
// fit beside each other continue in a further table, with the names of the rows again.
import { el } from "../dom.js";
import { VECTOR_CHARS } from "./vector.js";
import { say } from "../model/language.js";

const CELLS_MAX = 100_000;
const [PAGE_CHARS, PADDING_CHARS, NAME_CHARS_MAX] = [112, 3, 36]; // of upright paper, in the font of pivot.css for printing

// Returns the columns of each part as [first, end].
const partsOf = (table, rows) => {
  const { grid, columns, write } = table;
  const longest = (texts) => texts.reduce((most, text) => Math.max(most, text.length), 0) + PADDING_CHARS;
  const names = Math.min(NAME_CHARS_MAX, longest(rows.map(({ row }) => "  ".repeat(row.depth) + table.rowName(row))));
  const parts = [];
  let used = Infinity;
  columns.forEach((column, at) => {
    const width = table.drawVector[column.measure] ? VECTOR_CHARS : longest([...table.nameOf(column).split(" "), ...rows.map(({ row }) => write[column.measure](grid.value(row, column)))]);
    if (used + width > PAGE_CHARS) used = parts.push([at, at]) && names;
    used += width;
    parts.at(-1)[1] += 1;
  });
  return parts;
};

// Fills a place with the table whenever the page is printed.
export const printWhole = (table, place) => {
  const fill = () => {
    if (!table.table) return place.replaceChildren();
    const rows = table.rows.slice(0, Math.max(1, Math.floor(CELLS_MAX / Math.max(1, table.columns.length))));
    const cut = rows.length < table.rows.length ? [el("p", {}, say("Only the first {count} of {total} rows are printed. Export the table to get all of them.", { count: rows.length, total: table.rows.length }))] : [];
    return place.replaceChildren(el("h2", {}, table.caption), ...cut, ...partsOf(table, rows).map(([first, end]) => table.copyOf(rows.length, first, end)));
  };
  const paper = matchMedia("print");
  const clear = () => paper.matches || place.replaceChildren();
  addEventListener("beforeprint", fill);
  addEventListener("afterprint", clear);
  paper.addEventListener("change", () => (paper.matches ? fill() : clear()));
};
