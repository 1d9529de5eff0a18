// The parts of *Edit model* that decide which rows and dates a cube has: its main table, its main date and its joins.
import { el } from "../dom.js";
import { captionOfDate } from "../model/fields.js";
import { listDates } from "../period/period.js";

const NO_DATE = "(none)";

export const makeSelect = (label, choices, chosen) => el("select", { "aria-label": label }, choices.map(([value, text]) => new Option(text, value, false, value === chosen)));

// Returns the choices of the main table and the main date, and a function that reads what has changed.
export const makeMainChoices = (cube, { tables, main_table: mainTable }) => {
  const dates = listDates(cube).filter(({ name }) => cube.fields.get(name).visible);
  const mainDate = (cube.dates.length && dates[0]?.name) || NO_DATE;
  const table = makeSelect("Main table", tables.map(({ name, rows }) => [name, `${name} (${rows.toLocaleString()} ${rows === 1 ? "row" : "rows"})`]), mainTable);
  const date = makeSelect("Main date", [...dates.map((each) => [each.name, captionOfDate(each, cube.fields)]), [NO_DATE, "None"]], mainDate);
  table.disabled = tables.length < 2;
  date.disabled = !dates.length;
  table.addEventListener("change", () => {
    date.disabled = !dates.length || table.value !== mainTable; // another table has other dates
  });
  const label = (text, select, about) => el("div", { class: "labelled" }, el("label", {}, text, select), el("small", {}, about));
  const read = () => (table.value !== mainTable ? { mainTable: table.value } : date.value !== mainDate ? { mainDate: date.value } : {});
  return { read, element: el("div", { class: "model-main" }, label("Main table", table, "The cube counts its rows."), label("Main date", date, "Trends and periods follow it.")) };
};

const makeJoin = ({ join, reason }, button) => {
  const about = el("small", {}, reason.replace(/^./u, (first) => first.toUpperCase()));
  return el("li", { class: "with-actions" }, el("div", {}, el("span", {}, join.replace(" -> ", " \u2192 ")), about), button);
};

// Returns the choice of any two columns, for joins that neither names nor values suggest.
const makeOtherJoin = (tables, change) => {
  const choose = (label) => el("select", { "aria-label": label }, new Option(`${label}\u2026`, ""), tables.map(({ name, columns }) => el("optgroup", { label: name }, columns.map((column) => new Option(`${name}.${column}`, `"${name}"."${column}"`)))));
  const [column, key] = ["Column that refers", "Key of another table"].map(choose);
  const button = el("button", { type: "button", disabled: true, onclick: () => change({ join: [`${column.value} -> ${key.value}`] }, "The tables are joined.") }, "Join");
  const enable = () => button.toggleAttribute("disabled", !column.value || !key.value);
  return el("li", { class: "other-join", onchange: enable }, column, el("span", { "aria-hidden": "true" }, "\u2192"), key, button);
};

// Returns the items of the joins and of the rejected ones. `change` gets the changes of a click, and a sentence about them.
export const listJoins = ({ tables, joins, rejected }, change) => {
  if (tables.length < 2) return { refused: [], taken: [] };
  const makeButton = (text, key, join, done) => el("button", { type: "button", "aria-label": `${text} ${join}`, onclick: () => change({ [key]: [join] }, done) }, text);
  const refused = rejected.map((each) => makeJoin(each, each.can_be_accepted && makeButton("Accept", "join", each.join, "The tables are joined.")));
  const taken = joins.map((each) => makeJoin(each, makeButton("Remove", "unjoin", each.join, "The join is removed.")));
  return { refused, taken: [...taken, makeOtherJoin(tables, change)] };
};
