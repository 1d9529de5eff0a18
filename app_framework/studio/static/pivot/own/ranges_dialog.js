// The dialog that groups a number into ranges: those of a level, or those that a measure adds up.
import { el, openForm, radio } from "../dom.js";
import { POINT, editable, readNumber, writerOf } from "../model/format.js";
import { put } from "../model/layout.js";
import { BOUNDS_MAX, areRanges, numberOf } from "../model/ranges.js";
import { post } from "../query/queries.js";
import { sharedBy } from "../query/scope.js";
import { checkName, forgetMembers } from "./changes.js";

const RANGES_WANTED = 15;
const PLAIN = { type: "double", caption: "A range" };
const SEPARATOR = POINT === "," ? ";" : ",";

// Returns the least and the largest number of the rows that the table counts.
const askForExtent = (cube, layout, field, signal) => Promise.all([false, true].map(async (descending) => {
  const define = { "the number": { expression: `CASE WHEN isfinite(CAST(${numberOf(field)} AS DOUBLE)) THEN ${numberOf(field)} END` }, "the rows": { count: "*" } };
  const scope = sharedBy({ ...layout, rows: [], columns: [], values: [], having: {} }, cube, { define });
  const query = { measures: ["the rows"], levels: ["the number"], ...scope, order: [{ by: "the number", descending }], limit: 1 };
  return (await (await post(cube, "query", query, { signal })).json()).rows[0]?.[0] ?? null;
}));

// Returns a round width that gives a handful of ranges.
const suggestWidth = ([least, most], isWhole) => {
  const rough = Math.max((most - least) / RANGES_WANTED, isWhole ? 1 : 1e-6);
  const power = 10 ** Math.floor(Math.log10(rough));
  return Number(([1, 2, 5, 10].find((step) => step * power >= rough) * power).toPrecision(1));
};

// `name` is that of the ranges to edit, or that of the field to group. `done` gets the layout with the ranges.
export const editRanges = async (cube, layout, name, done) => {
  const known = cube.fields.get(name).ranges;
  const field = cube.fields.get(known?.ranges ?? name);
  const before = known && name;
  const text = (id, value, more = {}) => el("input", { type: "text", id, value, autocomplete: "off", ...more });
  const caption = text("ranges-name", before ?? `${field.short.replace(/[.~"]/g, "").replace(/^Average (.)/, (_, first) => first.toUpperCase())} ranges`, { maxlength: 1000 });
  const width = text("ranges-width", known?.width && editable(known.width, {}), { inputmode: "decimal" });
  const bounds = text("ranges-bounds", known?.bounds?.map((each) => editable(each, {})).join(`${SEPARATOR} `), { placeholder: ["0", "10", "50", "100"].join(`${SEPARATOR} `) });
  const labelled = (label, input, hidden = false) => el("div", { class: "labelled", hidden }, el("label", { for: input.id }, label), input);
  const parts = [labelled("Size of each range", width, Boolean(known?.bounds)), labelled("Ranges start at", bounds, !known?.bounds)];
  const turn = ({ target }) => parts.forEach((part, at) => (part.hidden = Boolean(at) === (target.value === "equal")));
  const kinds = el("div", { class: "line" }, radio("kind", "equal", "Equal ranges", !known?.bounds, turn), radio("kind", "custom", "Custom ranges", Boolean(known?.bounds), turn));
  const about = `Groups ${field.role === "measure" ? "the rows by their own value" : "the members"} of ${field.caption}.`;
  const note = el("p", { class: "preview", role: "status" }, about);
  const read = (typed) => Number(readNumber(typed, PLAIN));
  const dialog = openForm(known ? "Edit ranges" : "Group into ranges", [labelled("Name", caption), kinds, ...parts, note], known ? "Save" : "Add", async () => {
    const own = checkName(caption.value, before, cube.fields);
    const listed = () => [...new Set(bounds.value.split(POINT === "," ? /[;\s]+/ : /[,;\s]+/).filter(Boolean).map(read))].sort((a, b) => a - b);
    const body = { ranges: field.name, ...(parts[0].hidden ? { bounds: listed() } : { width: read(width.value) }) };
    if (!areRanges(body)) throw new Error(body.bounds ? `Enter 1 to ${BOUNDS_MAX} numbers with at most six decimals.` : "Enter a size above zero with at most six decimals.");
    const renamed = (names) => names.map((each) => (each === before ? own : each));
    const next = known ? forgetMembers(layout, before) : layout;
    const define = Object.fromEntries([...Object.entries(next.define).filter(([each]) => each !== before), [own, body]]);
    await done(known ? { ...next, define, rows: renamed(next.rows), columns: renamed(next.columns) } : put({ ...next, define }, own, "rows"));
  });
  const closed = new AbortController();
  dialog.addEventListener("close", () => closed.abort());
  const extent = await askForExtent(cube, layout, field, closed.signal).catch(() => [null]); // the dialog works without it
  if (extent.includes(null)) return;
  note.textContent = `${about} The values are from ${extent.map(writerOf(PLAIN)).join(" to ")}.`;
  if (!width.value && document.activeElement !== width) width.value = editable(suggestWidth(extent.map(Number), /int/.test(field.type)), {});
};
