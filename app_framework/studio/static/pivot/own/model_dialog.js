// The dialog that corrects the model of opened files: its structure, the reader's own fields, names and aggregations.
import { drawAccepted, drawWarnings, readWarnings } from "../../warnings/list.js";
import { el, openForm } from "../dom.js";
import { loadStyles } from "../style_sheets.js";
import { baseOf } from "../model/derived.js";
import { captionOfDate } from "../model/fields.js";
import { listDates } from "../period/period.js";
import { remove } from "../model/layout.js";
import { changeModel, deleteOwn, listLinked, openMeasure, openRanges, readModel, rereadCube } from "./kept_fields.js";
import { listJoins, makeMainChoices, makeSelect } from "./structure.js";
import { makeTypeChoices } from "./types.js";

const JOINS_OPEN_MAX = 3; // more would push the fields out of sight
const AGGREGATIONS = { sum: "Sum", avg: "Average", closing: "Closing balance" };
const PREFIXES = { sum: "", avg: "Average ", closing: "Closing " };

// Returns the caption of a measure with another aggregation, so that a sum is not called "Average stock".
export const suggestCaption = ({ caption, aggregation }, wanted) => {
  if (wanted === aggregation) return caption;
  const noun = PREFIXES[aggregation] ? caption.replace(new RegExp(`^${PREFIXES[aggregation]}(of )?`), "") : caption;
  if (noun.startsWith(PREFIXES[wanted])) return noun.replace(/^./u, (first) => first.toUpperCase());
  return PREFIXES[wanted] + noun.replace(/^\p{Lu}(?!.*\p{Lu})/u, (first) => first.toLowerCase());
};

// Returns the controls for the aggregation of a measure, and a function that reads what has changed.
const makeAggregation = (cube, field, caption) => {
  const levels = [...cube.fields.values()].filter(({ name, role, visible, date, definition }) => name === field.per || (role === "level" && visible && !date && !definition));
  const kind = makeSelect(`Aggregation of ${field.caption}`, Object.entries(AGGREGATIONS), field.aggregation);
  const level = makeSelect(`Date of ${field.caption}`, listDates(cube).map((date) => [date.name, `On the last ${captionOfDate(date, cube.fields)}`]), field.level);
  const per = makeSelect(`Last date of ${field.caption}`, [["", "of all rows"], ...levels.map((each) => [each.name, `of each ${each.caption}`])], field.per);
  const balance = el("div", { class: "balance", hidden: field.aggregation !== "closing" }, level, per);
  if (!listDates(cube).length) Object.assign(kind.lastChild, { disabled: true, text: "Closing balance (needs a date)" });
  let suggested = field.caption;
  kind.addEventListener("change", () => {
    const isTyped = caption.value !== suggested;
    suggested = suggestCaption(field, kind.value);
    if (!isTyped) caption.value = suggested;
    balance.hidden = kind.value !== "closing";
  });
  const read = () => {
    const chosen = { aggregation: kind.value, ...(balance.hidden ? {} : { level: level.value, per: per.value || null }) };
    return Object.entries(chosen).some(([key, value]) => field[key] !== value) ? chosen : {};
  };
  return { controls: [kind, balance], read };
};

// Only changes are sent, so that those from another window stay.
const makeLine = (cube, field) => {
  const visible = el("input", { type: "checkbox", checked: field.visible, title: "Clear the box to hide this field", "aria-label": `Show ${field.caption}` });
  const caption = el("input", { type: "text", value: field.caption, required: true, maxlength: 1000, autocomplete: "off", "aria-label": `Name of ${field.caption}` });
  const aggregation = field.aggregation ? makeAggregation(cube, field, caption) : null;
  const before = caption.value;
  const read = () => ({ ...(caption.value === before ? {} : { caption: caption.value }), ...(visible.checked === field.visible ? {} : { visible: visible.checked }), ...aggregation?.read() });
  return { field, read, element: el("li", {}, visible, caption, aggregation?.controls) };
};

// Takes fields out of the table. Their filters stay in sight, because the numbers would change without them.
const removeFields = (layout, names) => [...layout.rows, ...layout.columns, ...layout.values].filter((name) => names.includes(baseOf(name))).reduce(remove, layout);

const describeOwn = (body, fields) => (body ? body.formula ?? `Ranges of ${fields.get(body.ranges)?.caption ?? body.ranges}` : "Defined in Python");

class ModelDialog {
  #isStale = false; // whether the page behind the dialog has an earlier model
  /** @type {ReturnType<typeof makeLine>[]} */
  #lines = [];
  #readMain = () => ({});
  #readTypes = () => ({});
  #warnings = el("div");
  #content = el("div", { class: "model" });
  #status = el("p", { class: "model-status", role: "status" }, "Changes apply to all pages while this cube is open. Save as application keeps them.");

  // `page` has the `layout` that it shows, `show(layout)` to show another one, and `write(layout)` for its address.
  constructor(cube, page, model, name) {
    this.cube = cube;
    this.page = page;
    this.model = model;
    if (model.is_stored) this.#status.textContent = "Changes apply to all pages, and return when you open these files again.";
    const named = model.fields.filter(({ names }) => names.includes(cube.fields.get(name)?.levels?.[0] ?? name));
    if (named.length) this.#drawFields(named);
    else this.#draw();
    this.dialog = openForm(named.length ? "Edit field" : "Edit model", [this.#status, this.#content], "Apply", () => this.#send({}));
    this.dialog.addEventListener("close", () => this.#isStale && location.reload());
  }

  #drawFields(fields) {
    this.#lines = fields.map((field) => makeLine(this.cube, field));
    this.#content.replaceChildren(el("div", { class: "model-fields" }, el("ul", {}, this.#lines.map(({ element }) => element))));
  }

  #draw() {
    const { cube, model } = this;
    const main = makeMainChoices(cube, model);
    const own = Object.entries(model.own).map(([name, { field, body }]) => ({ name, field, body }));
    const findOwn = ({ path }) => own.find(({ field }) => field === path.at(-1));
    const types = makeTypeChoices(model);
    this.#readMain = main.read;
    this.#readTypes = types.read;
    this.#lines = model.fields.map((field) => makeLine(cube, findOwn(field)?.body ? { ...field, aggregation: null } : field));
    const listLines = (key) => this.#lines.filter(({ field }) => field.path[0] === key && !findOwn(field)).map(({ element }) => element);
    const kept = this.#lines.filter(({ field }) => findOwn(field)).map(({ field, element }) => this.#addActions(element, findOwn(field)));
    const linked = Object.entries(listLinked(cube, this.page.layout)).map(([name, body]) => this.#addActions(el("li", {}, el("span"), el("span", {}, name)), { name, field: name, body }, " \u00b7 only in this link until you edit it"));
    const { refused, taken } = listJoins(model, (changes, done) => this.#attempt(() => this.#restructure(changes, done)));
    const makeList = (heading, items) => (items.length ? [el("h3", {}, heading), el("ul", { "aria-label": heading }, items)] : []);
    const open = this.#isStale || model.joins.length <= JOINS_OPEN_MAX;
    const joins = taken.length > 0 && el("details", { open }, el("summary", {}, `Joins (${model.joins.length})`), el("ul", { "aria-label": "Joins" }, taken));
    const lists = [this.#warnings, makeList("Rejected joins", refused), joins, types.element, makeList("My fields", [...kept, ...linked]), makeList("Measures", listLines("measures")), makeList("Dimensions", listLines("dimensions"))];
    this.#content.replaceChildren(main.element, el("div", { class: "model-fields" }, ...lists));
    this.#showWarnings();
  }

  async #showWarnings() {
    const discard = this.model.skipped > 0 && el("button", { type: "button", onclick: () => this.#attempt(() => this.#restructure({ discardSkipped: true }, "The skipped corrections are discarded.")) }, "Discard skipped corrections");
    const { name } = this.cube;
    const { accepted = [], ...others } = await readWarnings(name);
    const onChange = async () => {
      dispatchEvent(new Event("modelchange")); // for the banner behind the dialog
      await this.#showWarnings();
      this.dialog.querySelector("[type=submit]").focus();
    };
    this.#warnings.replaceChildren(drawWarnings(name, others, onChange, discard), ...drawAccepted(name, accepted, onChange));
  }

  #addActions(line, own, remark = "") {
    const makeButton = (text, act) => el("button", { type: "button", "aria-label": `${text} ${own.name}`, onclick: () => this.#attempt(act) }, text);
    const actions = el("div", { class: "actions" }, own.body && makeButton("Edit", () => this.#edit(own)), makeButton("Delete", () => this.#delete(own)));
    line.append(actions, el("small", {}, describeOwn(own.body, this.cube.fields) + remark));
    return line;
  }

  // Runs the action of a button, which takes effect at once. Until then, nothing else can be changed.
  async #attempt(act) {
    const problem = this.dialog.querySelector("[role=alert]");
    problem.hidden = true;
    this.#content.inert = true;
    try {
      await act();
    } catch (error) {
      Object.assign(problem, { hidden: false, textContent: error instanceof Error ? error.message : "" });
    }
    this.#content.inert = false;
    if (this.dialog.open) this.dialog.querySelector("[type=submit]").focus();
  }

  #readChanges() {
    const fields = this.#lines.filter(({ read }) => Object.keys(read()).length).map(({ field, read }) => ({ path: field.path, ...read() }));
    return { ...this.#readMain(), ...this.#readTypes(), ...(fields.length ? { fields } : {}) };
  }

  // Sends what was typed and chosen, together with further changes.
  async #send(more) {
    const { cube, page, model } = this;
    const changes = { ...this.#readChanges(), ...more };
    if (!Object.keys(changes).length) return;
    this.model = await changeModel(cube, { ...changes, define: listLinked(cube, page.layout) });
    this.#isStale = true;
    const hidden = this.#lines.filter(({ read }) => read().visible === false).flatMap(({ field }) => field.names);
    if (this.model.main_table !== model.main_table || changes.types) history.pushState(null, "", location.pathname + location.search);
    else if (hidden.length) history.replaceState(history.state, "", page.write(removeFields(page.layout, hidden)));
  }

  async #restructure(changes, done) {
    await this.#send(changes);
    this.cube = await rereadCube(this.cube);
    this.#redraw(done);
  }

  async #edit({ field, body }) {
    if (Object.keys(this.#readChanges()).length || this.#isStale) throw new Error("Click Apply first, and then edit this field.");
    this.dialog.close();
    await (body.formula === undefined ? openRanges : openMeasure)(this.cube, this.page.layout, field, this.page.show);
  }

  async #delete({ name, field }) {
    this.page.show(await deleteOwn(this.cube, this.page.layout, field));
    this.#lines = this.#lines.filter((line) => line.field.path.at(-1) !== field);
    this.#content.querySelector(`[aria-label="${CSS.escape(`Delete ${name}`)}"]`).closest("li").remove();
    this.#status.textContent = `\u201c${name}\u201d is deleted.`;
  }

  #redraw(done) {
    this.#draw();
    this.#status.textContent = `${done} The main table is ${this.model.main_table}.`;
    this.dialog.querySelector("form > .line").lastChild.textContent = "Close"; // nothing is left to cancel
  }
}

// Opens the dialog with the whole model, or with the field that has a name.
export const editModel = async (cube, page, name = "") => {
  try {
    const [model] = await Promise.all([readModel(cube), loadStyles("own/model.css")]);
    new ModelDialog(cube, page, model, name);
  } catch (error) {
    openForm("Edit model", el("p", { role: "alert" }, error instanceof Error ? error.message : ""), "Reload", () => location.reload());
  }
};
