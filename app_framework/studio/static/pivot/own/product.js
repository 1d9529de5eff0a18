// Writes the most common formula by mouse: the sum of one column times another, such as a revenue.
import { el } from "../dom.js";
import { inFormula } from "./completion.js";
import { nameColumn } from "./summaries.js";

const NUMBERS = ["integer", "decimal", "float"];

// Returns the two choices of columns, or null if the cube has too few. `fill` gets the formula and a name for it.
export const makeProduct = (cube, fill) => {
  const isMeasured = ({ measures }) => Number("sum" in measures || "avg" in measures);
  const numbers = (cube.open_columns ?? []).filter(({ family }) => NUMBERS.includes(family));
  const columns = numbers.toSorted((one, other) => isMeasured(other) - isMeasured(one));
  if (columns.length < 2) return null;
  const tableOf = ({ path }) => path.slice(0, -1).join(" \u203a ") || cube.caption;
  const tables = [...new Set(columns.toSorted((one, other) => one.path.length - other.path.length).map(tableOf))];
  const listOptions = (table) => columns.flatMap((column, at) => (tableOf(column) === table ? [new Option(nameColumn(column, cube.fields), at)] : []));
  const write = () => {
    const chosen = factors.map(({ value }) => columns[value]);
    if (chosen.includes(undefined)) return;
    const name = chosen.map((column) => nameColumn(column, cube.fields).replace(/[.~"#]/g, "")).join(" \u00d7 ");
    fill(`sum(${chosen.map(({ path }) => path.map(inFormula).join(".")).join(" * ")})`, name);
  };
  const factors = ["First factor", "Second factor"].map((label) => el("select", { "aria-label": label, onchange: write }, new Option("Choose a column", ""), tables.map((table) => el("optgroup", { label: table }, listOptions(table)))));
  return el("div", { class: "product", role: "group", "aria-label": "Multiply row by row" }, el("span", {}, "Multiply"), factors[0], el("span", {}, "by"), factors[1]);
};
