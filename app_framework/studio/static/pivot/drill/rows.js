// The dialog with the rows that a number counts.
import { el, openForm } from "../dom.js";
import { textCell } from "../table/clipboard.js";
import { save, toCsv, XLSX } from "../table/export.js";
import { hasLevel } from "../model/fields.js";
import { dateOf, filterOf, wordsOf } from "../period/period.js";
import { askForPlan } from "../period/plan.js";
import { compare, isNumeric, writerOf } from "../model/format.js";
import { nameFile } from "../model/scenario.js";
import { describeMissing } from "../query/answer.js";
import { post } from "../query/queries.js";
import { loadStyles } from "../style_sheets.js";

await loadStyles("drill/dialogs.css");

const ROWS_SHOWN = 200;
const ROWS_SAVED = 100_000;

// The node adds the filters of the measure, which may be a formula of the page.
const requestOfCube = (cell) => ({ ...cell.request({ values: [cell.measure.name] }), measure: cell.measure.name });

// Returns the request for the rows of a cell in a part of its cube. The part may have other last days, and lack the finest date.
const requestOfPart = async (cell) => {
  const { cube, layout, measure } = cell;
  const query = requestOfCube(cell);
  if (!layout.period?.range) return query;
  const { days } = await askForPlan(cube, { ...layout, period: { ...layout.period, compare: undefined } });
  const [filtered] = Object.keys(filterOf(cube, layout.period, layout.where));
  const { [filtered]: _, ...where } = query.where;
  const levels = [...cube.fields.values()].filter((level) => level.date === dateOf(cube, layout.period).name && level.unit && !Object.hasOwn(where, level.name));
  const name = levels.findLast((level) => hasLevel(measure, level, cube.fields))?.name ?? filtered;
  return { ...query, where: { ...where, [name]: { relative: wordsOf(days) } } };
};

// Returns the request for the rows of a `Cell` in its cube, or in a part of it.
export const requestRows = async (cell, name) => (name === cell.cube.name ? requestOfCube(cell) : requestOfPart(cell));

// Shows the rows of a `Cell`. `name` is its cube, or the part of that cube which has them.
export const showRows = async ({ title, source }, name) => {
  const [cube, query] = [{ ...source.cube, name }, await requestRows(source, name)];
  const closed = new AbortController();
  const ask = (limit, accept) => post(cube, "drillthrough", { ...query, limit }, { signal: closed.signal, accept });
  const note = el("p", { class: "small", role: "status" }, "Running query\u2026");
  const place = el("div", { class: "scroll rows", tabindex: 0, role: "region", "aria-label": "Rows" });
  const files = el("div", { class: "line", hidden: true });
  const dialog = el("dialog", { class: "told", "aria-labelledby": "rows-title", "data-testid": "rows" },
    el("form", { method: "dialog" }, el("h2", { id: "rows-title" }, title), el("button", {}, "Close")), files, note, place);
  dialog.addEventListener("close", () => {
    closed.abort();
    dialog.remove();
  });

  let answer = null; // {columns, rows, count}
  let hidden = new Set(); // the columns that the reader has left out
  let sort = null; // {at: a column, descending}
  const shownColumns = () => answer.columns.map((column, at) => ({ ...column, at })).filter(({ name }) => !hidden.has(name));

  const draw = () => {
    const columns = shownColumns();
    const writers = answer.columns.map(({ type }) => writerOf({ type, role: "level" }));
    const head = ({ name, at }) => el("th", { scope: "col", "aria-sort": sort?.at === at ? (sort.descending ? "descending" : "ascending") : "none" }, el("button", { type: "button", onclick: () => act(() => sortBy(at)) }, name));
    const cell = (value, { type, at }) => el("td", { class: value === null ? "missing" : isNumeric(type) ? "number" : null }, writers[at](value));
    place.replaceChildren(el("table", { class: "grid" },
      el("thead", {}, el("tr", {}, columns.map(head))),
      el("tbody", {}, answer.rows.slice(0, ROWS_SHOWN).map((row) => el("tr", {}, columns.map((column) => cell(row[column.at], column)))))));
    const all = `${answer.count.toLocaleString()} row${answer.count === 1 ? "" : "s"}`;
    note.textContent = answer.count > ROWS_SHOWN ? `The first ${ROWS_SHOWN} of ${all}` : all;
    if (answer.partial) note.append(`. These rows are partial. ${describeMissing(answer)}`);
  };

  // All rows are read before they are sorted, so the first ones are the first of all.
  const sortBy = async (at) => {
    if (answer.rows.length < answer.count) {
      if (answer.count > ROWS_SAVED) throw new Error(`Up to ${ROWS_SAVED.toLocaleString()} rows can be sorted. Filter them first.`);
      answer = await (await ask(ROWS_SAVED)).json();
    }
    sort = { at, descending: sort?.at === at && !sort.descending };
    const numeric = isNumeric(answer.columns[at].type);
    answer.rows.sort(({ [at]: a }, { [at]: b }) => (a === null || b === null ? (a === null) - (b === null) : (sort.descending ? -1 : 1) * compare(a, b, numeric)));
    draw();
  };

  // Shows why something did not work, and lets its button work again.
  const act = async (work, button = null) => {
    button?.toggleAttribute("disabled", true);
    try {
      await work();
    } catch (error) {
      if (error.name !== "AbortError") note.textContent = error.message;
    }
    button?.toggleAttribute("disabled", false);
  };

  const csv = async () => {
    const { columns, rows, count } = answer.rows.length < answer.count ? await (await ask(ROWS_SAVED)).json() : answer;
    const kept = shownColumns();
    const lines = rows.map((row) => kept.map(({ at }) => (isNumeric(columns[at].type) ? String(row[at] ?? "") : textCell(row[at] ?? ""))));
    if (rows.length < count) lines.push([`The first ${rows.length} of ${count} rows`]);
    return toCsv([kept.map(({ name }) => textCell(name)), ...lines]);
  };
  const workbook = async () => (await post(cube, "drillthrough", { ...query, columns: hidden.size ? shownColumns().map(({ name }) => (/[."]/.test(name) ? `"${name}"` : name)) : [], limit: ROWS_SAVED }, { signal: closed.signal, accept: XLSX })).blob();
  const chooseColumns = () => {
    const boxes = answer.columns.map(({ name }) => el("label", {}, el("input", { type: "checkbox", value: name, checked: !hidden.has(name) }), ` ${name}`));
    openForm("Columns", el("div", { class: "choices" }, boxes), "Show", () => {
      const left = boxes.map(({ firstChild: box }) => box).filter(({ checked }) => !checked).map(({ value }) => value);
      if (left.length === boxes.length) throw new Error("Choose at least one column.");
      hidden = new Set(left);
      draw();
    });
  };
  const button = (text, work) => el("button", { type: "button", onclick: ({ currentTarget }) => act(work, currentTarget) }, text);
  files.append(button("Columns\u2026", chooseColumns), button("Save as CSV", async () => save(await csv(), nameFile(`${cube.name} rows`, "csv", source.branch))), button("Save for Excel", async () => save(await workbook(), nameFile(`${cube.name} rows`, "xlsx", source.branch))));
  document.body.append(dialog);
  dialog.showModal();
  await act(async () => {
    answer = await (await ask(ROWS_SHOWN)).json();
    draw();
    files.hidden = false;
  });
};
