// The form that changes a column of all selected rows by a percentage. The node computes the amounts, and shows their total first.
import { el, openForm } from "../pivot/dom.js";
import { count, readValue, writeSums } from "./parts.js";

const PAUSE_MS = 250; // after the last key, until the preview is requested
const PERCENT = { name: "The percentage", type: "double", family: "float" };

/** @type {Map<string, string>} the column that was changed last, by table */
const lastColumns = new Map();

/**
 * @param {import("./requests.js").Scenario} scenario
 * @param {{title: string, filters?: string, table: import("./requests.js").Table, cell?: {query: object, cube: object}}} selection
 * @param {{columns: import("./requests.js").Column[], rows: number}} choices
 * @param {(told: string) => void} onCommit
 */
export const openPercentage = (scenario, selection, { columns, rows }, onCommit) => {
  const column = el("select", { id: "scaled-column" }, columns.map(({ name }) => new Option(name, name)));
  // Whole numbers are often ids and years.
  column.value = lastColumns.get(selection.table.name) ?? (columns.find(({ family }) => family !== "integer") ?? columns.at(-1))?.name;
  const percent = el("input", { id: "scaled-percent", autocomplete: "off", placeholder: "5 or -5", required: true, autofocus: true });
  const outcome = el("p", { class: "preview small", role: "status", "data-testid": "preview" });
  const readPercentage = () => ({ column: column.value, percent: readValue(percent.value.replace(/%\s*$/, ""), PERCENT) });

  let timer = 0;
  /** @type {Promise<any> | null} the preview of what is typed now */
  let pending = null;
  const requestPreview = async () => {
    const percentage = readPercentage();
    return { percentage, ...(await scenario.select("preview", selection, { percentage })) };
  };
  const showPreview = () => {
    clearTimeout(timer);
    const mine = requestPreview();
    pending = mine;
    const show = (isRefused, ...content) => {
      if (pending !== mine) return;
      if (isRefused) pending = null;
      outcome.classList.toggle("refused", isRefused);
      outcome.replaceChildren(...content);
    };
    mine.then((found) => show(false, ...describePreview(found, columns)), ({ message }) => show(true, message));
    return mine;
  };
  const restart = () => {
    clearTimeout(timer);
    pending = null;
    outcome.replaceChildren();
    if (/\d/.test(percent.value)) timer = setTimeout(showPreview, PAUSE_MS);
  };

  const field = (text, input) => el("div", { class: "labelled" }, el("label", { for: input.id }, text), input);
  const about = el("p", { class: "small scenario-about" }, [selection.title, selection.filters].filter(Boolean).join(" \u00b7 "));
  const content = [about, el("div", { class: "scaled", oninput: restart }, field("Column", column), field("Change in %", percent)), outcome];
  openForm(rows === 1 ? "Change the row" : `Change all ${count(rows, "row")}`, content, "Apply", async () => {
    const { percentage, token, preview } = await (pending ?? showPreview());
    try {
      await scenario.change(selection, token, { percentage, preview });
    } catch (error) {
      // After a lost response, the old token keeps a second click from applying the percentage twice.
      if (/** @type {any} */ (error).code === "CONFLICT") showPreview();
      throw error;
    }
    lastColumns.set(selection.table.name, percentage.column);
    onCommit(`Changed ${percentage.column} by ${percent.value.replace("%", "").trim()}% in ${count(preview.rows, "row")}.`);
  });
};

const describePreview = ({ percentage, preview }, columns) => {
  const [before, after] = writeSums(columns.find(({ name }) => name === percentage.column), preview.before, preview.after);
  const rounded = preview.rounded ? ` ${count(preview.rounded, "value")} will be rounded to fit the column.` : "";
  return [`Total of ${percentage.column}: ${before} \u2192 `, el("strong", {}, after), el("br"), `${count(preview.rows, "row")} will change.${rounded}`];
};
