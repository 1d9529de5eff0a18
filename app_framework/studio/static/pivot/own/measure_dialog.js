// The dialog for a measure of the reader's own: a formula over measures or rows, which the node checks while it is typed.
import { el, openForm } from "../dom.js";
import { entryOf } from "../model/entries.js";
import { cubeFor } from "../model/fields.js";
import { isNumeric, writerOf } from "../model/format.js";
import { put } from "../model/layout.js";
import { post } from "../query/queries.js";
import { sharedBy } from "../query/scope.js";
import { checkName, renameMeasure } from "./changes.js";
import { readColumns, translate } from "./columns.js";
import { completionOf, inFormula } from "./completion.js";
import { makeProduct } from "./product.js";
import { convertColumns } from "./types.js";

const PATIENCE_MS = 300;
const FORMATS = { "": "General", "#,##0": "Whole number", "#,##0.00": "Number with two decimals", "0.0%": "Percent" };
const UNNAMED = "new measure";

// Asks for the grand total of a measure. A refusal is about the formula above it, so it needs neither its place nor its text.
const askForTotal = async (model, wanted, own, signal) => {
  // A query cannot replace a measure of the model.
  const isKept = Object.hasOwn(model.own, own);
  const name = isKept ? UNNAMED : own;
  const layout = { ...wanted, define: { ...wanted.define, [name]: { ...wanted.define[own], formula: convertColumns(wanted.define[own].formula, model) } } };
  const cube = cubeFor(model, layout);
  const query = { measures: [name], ...sharedBy({ ...layout, rows: [], columns: [], values: [name], having: {} }, cube) };
  try {
    const { columns, rows } = await (await post(cube, "query", query, { signal })).json();
    return { type: columns.at(-1).type, value: rows[0]?.at(-1) ?? null };
  } catch (error) {
    if (error.status !== 400) throw error;
    const [{ detail = error.message, near = [] } = {}] = error.errors;
    const sentence = detail.split("\n")[0].replace(/^./, (first) => first.toUpperCase()).replace(/\.?$/, ".");
    throw new Error(near.length ? `${sentence} Did you mean ${near.join(" or ")}?` : sentence);
  }
};

// `before` is the name of the measure to edit, undefined for a new one. `done` gets the layout with the measure.
export const editMeasure = (cube, layout, before, done) => {
  const columns = readColumns(cube);
  const known = entryOf(layout.define, before) ?? {};
  const measures = [...cube.fields.values()].filter(({ role, visible, name }) => role === "measure" && visible && name !== before);
  const example = measures.slice(0, 2).map(({ name }) => inFormula(name)).reverse().join(" / ");
  const name = el("input", { type: "text", id: "measure-name", value: before, maxlength: 1000, autocomplete: "off", placeholder: "Margin" });
  const formula = el("input", { type: "text", id: "measure-formula", class: "formula", value: known.formula, maxlength: 2000, autocomplete: "off", autocapitalize: "off", spellcheck: "false", placeholder: example });
  const formats = Object.entries({ ...(known.format ? { [known.format]: known.format } : {}), ...FORMATS });
  const format = el("select", { id: "measure-format" }, formats.map(([pattern, text]) => new Option(text, pattern, false, pattern === (known.format ?? ""))));
  const note = el("p", { class: "preview", role: "status" });
  const withMeasure = (own) => {
    const renamed = before === undefined ? layout : renameMeasure(layout, before, own);
    return { ...renamed, define: { ...renamed.define, [own]: { formula: translate(formula.value, measures, columns), ...(format.value ? { format: format.value } : {}) } } };
  };

  let [asked, later] = [null, null];
  const preview = async () => {
    asked?.abort();
    asked = new AbortController();
    note.classList.remove("refused");
    if (!formula.value.trim()) return note.replaceChildren("Use + \u2212 * / on the totals of measures. To calculate row by row, put columns inside sum(), as in sum(price * quantity).");
    try {
      const { type, value } = await askForTotal(cube, withMeasure(before ?? UNNAMED), before ?? UNNAMED, asked.signal);
      return note.replaceChildren("Total: ", el("strong", {}, writerOf({ type, format: format.value })(value) || "empty"));
    } catch (error) {
      if (error.name === "AbortError") return undefined;
      note.classList.add("refused");
      return note.replaceChildren(error.message);
    }
  };
  const labelled = (text, input) => el("div", { class: "labelled" }, el("label", { for: input.id }, text), input);
  let suggested = ""; // a name that the reader has not typed follows the formula
  const product = before === undefined && makeProduct(cube, (text, caption) => {
    formula.value = text;
    if (name.value === suggested) name.value = suggested = caption;
    if (!format.value) format.value = "#,##0";
    formula.dispatchEvent(new Event("input", { bubbles: true }));
  });
  const content = [labelled("Name", name), product, labelled("Formula", formula), completionOf(formula, measures, columns), labelled("Format", format), note];
  const dialog = openForm(before === undefined ? "New measure" : "Edit measure", content, before === undefined ? "Add" : "Save", async () => {
    const own = checkName(name.value, before, cube.fields);
    if (!formula.value.trim()) throw new Error("Enter a formula.");
    const next = withMeasure(own);
    const { type } = await askForTotal(cube, next, own);
    if (format.value && !isNumeric(type)) throw new Error("The result is not a number. Choose the format General.");
    await done(before === undefined ? put(next, own, "values") : next);
  });
  dialog.addEventListener("input", () => {
    clearTimeout(later);
    later = setTimeout(preview, PATIENCE_MS);
  });
  dialog.addEventListener("close", () => (clearTimeout(later), asked?.abort()));
  preview();
};
