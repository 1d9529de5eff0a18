// The dialog that corrects the model of opened files: names, hidden fields and aggregations. The node changes its cube.
import { request } from "../../request.js";
import { el, openForm } from "../dom.js";
import { loadStyles } from "../style_sheets.js";
import { baseOf } from "../model/derived.js";
import { captionOfDate } from "../model/fields.js";
import { remove, toHash } from "../model/layout.js";
import { collectFields } from "../views/application.js";

const AGGREGATIONS = { sum: "Sum", avg: "Average", closing: "Closing balance" };
const PREFIXES = { sum: "", avg: "Average ", closing: "Closing " };

const send = async (cube, options = {}) => {
  const answer = await request(`/studio/cubes/${encodeURIComponent(cube.name)}/application`, options);
  const { fields, detail } = await answer.json();
  if (!answer.ok) throw new Error(detail);
  return fields;
};

// Returns the caption of a measure with another aggregation, so that a sum is not called "Average stock".
const suggestCaption = ({ caption, aggregation }, wanted) => {
  if (wanted === aggregation) return caption;
  const noun = PREFIXES[aggregation] ? caption.replace(new RegExp(`^${PREFIXES[aggregation]}(of )?`), "") : caption;
  if (noun.startsWith(PREFIXES[wanted])) return noun.replace(/^./u, (first) => first.toUpperCase());
  return PREFIXES[wanted] + noun.replace(/^\p{Lu}(?!.*\p{Lu})/u, (first) => first.toLowerCase());
};

const makeSelect = (label, choices, chosen) => el("select", { "aria-label": label }, choices.map(([value, text]) => new Option(text, value, false, value === chosen)));

// Returns the controls for the aggregation of a measure, and a function that reads what has changed.
const makeAggregation = (cube, field, caption) => {
  const levels = [...cube.fields.values()].filter(({ name, role, visible, date, definition }) => name === field.per || (role === "level" && visible && !date && !definition));
  const kind = makeSelect(`Aggregation of ${field.caption}`, Object.entries(AGGREGATIONS), field.aggregation);
  const level = makeSelect(`Date of ${field.caption}`, cube.dates.map((date) => [date.name, `On the last ${captionOfDate(date, cube.fields)}`]), field.level);
  const per = makeSelect(`Last date of ${field.caption}`, [["", "of all rows"], ...levels.map((each) => [each.name, `of each ${each.caption}`])], field.per);
  const balance = el("div", { class: "balance", hidden: field.aggregation !== "closing" }, level, per);
  if (!cube.dates.length) Object.assign(kind.lastChild, { disabled: true, text: "Closing balance (needs a date)" });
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
  const visible = el("input", { type: "checkbox", checked: field.visible, "aria-label": `Show ${field.caption}` });
  const caption = el("input", { type: "text", value: field.caption, required: true, maxlength: 200, autocomplete: "off", "aria-label": `Name of ${field.caption}` });
  const aggregation = field.aggregation ? makeAggregation(cube, field, caption) : null;
  const before = caption.value;
  const read = () => ({ ...(caption.value === before ? {} : { caption: caption.value }), ...(visible.checked === field.visible ? {} : { visible: visible.checked }), ...aggregation?.read() });
  return { field, read, element: el("li", {}, visible, caption, aggregation?.controls) };
};

// Takes fields out of the table. Their filters stay in sight, because the numbers would change without them.
const removeFields = (layout, names) => [...layout.rows, ...layout.columns, ...layout.values].filter((name) => names.includes(baseOf(name))).reduce(remove, layout);

// Opens the dialog with all fields, or with the one that has a name. `layout` is null on the overview.
export const editModel = async (cube, layout, name = "") => {
  let fields;
  try {
    [fields] = await Promise.all([send(cube), loadStyles("own/model.css")]);
  } catch (error) {
    openForm("Edit model", el("p", { role: "alert" }, error instanceof Error ? error.message : ""), "Reload", () => location.reload());
    return;
  }
  const named = fields.filter(({ names }) => names.includes(cube.fields.get(name)?.levels?.[0] ?? name));
  const lines = (named.length ? named : fields).map((field) => makeLine(cube, field));
  const groups = Object.entries({ measures: "Measures", dimensions: "Dimensions" }).flatMap(([key, heading]) => {
    const items = lines.filter(({ field }) => field.path[0] === key).map(({ element }) => element);
    return items.length ? [!named.length && el("h3", {}, heading), el("ul", {}, items)] : [];
  });
  const about = el("p", {}, "Clear a box to hide the field. Changes apply to all pages while this cube is open. Save as application keeps them.");
  openForm(named.length ? "Edit field" : "Edit model", [about, el("div", { class: "model-fields" }, groups)], "Apply", async () => {
    const changed = lines.filter(({ read }) => Object.keys(read()).length);
    if (!changed.length) return;
    const { define } = await collectFields(cube, layout);
    const body = JSON.stringify({ fields: changed.map(({ field, read }) => ({ path: field.path, ...read() })), define: { ...define, ...layout?.define } });
    await send(cube, { method: "PATCH", headers: { "Content-Type": "application/json" }, body });
    const hidden = changed.filter(({ read }) => read().visible === false).flatMap(({ field }) => field.names);
    if (layout && hidden.length) history.replaceState(history.state, "", toHash(removeFields(layout, hidden)));
    location.reload();
  });
};
