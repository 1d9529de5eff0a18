// Where the reader's own fields are kept. The model of opened data takes them, so that every page and query has them.
// A declared cube cannot be changed, so its fields stay in the address, which the pages hand to each other.
import { request } from "../../request.js";
import { entryOf } from "../model/entries.js";
import { cubeFor, fieldsOf } from "../model/fields.js";
import { namesIn } from "../model/formula.js";
import { fromHash } from "../model/layout.js";
import { loadScript } from "../on_demand.js";
import { listViews } from "../views/views.js";
import { deleteField, forgetMembers, renameMeasure } from "./changes.js";
import { loadColumns } from "./columns.js";

const CHANGING = ["dimensions", "measures", "dates", "other_dates", "own", "first", "overview", "doubts"]; // the parts of a cube that follow its model

const pageOf = (cube) => `/studio/cubes/${encodeURIComponent(cube.name)}`;
const isSame = (one, other) => JSON.stringify(one) === JSON.stringify(other);

const readAnswer = async (answer) => {
  const document = await answer.json();
  if (!answer.ok) throw Object.assign(new Error(document.detail), { status: answer.status });
  return document;
};

export const readModel = async (cube) => readAnswer(await request(`${pageOf(cube)}/application`));

// Changes the model of opened data, and returns it.
export const changeModel = async (cube, changes) => {
  const model = await readAnswer(await request(`${pageOf(cube)}/application`, { method: "PATCH", headers: { "Content-Type": "application/json" }, body: JSON.stringify(changes) }));
  dispatchEvent(new Event("modelchange")); // its warnings may differ now
  return model;
};

// Returns the cube of a page with the present model.
export const rereadCube = async (cube) => {
  const fresh = await readAnswer(await request(`${pageOf(cube)}${cube.overview ? "/overview" : ""}?format=json`));
  return { ...cube, ...Object.fromEntries(CHANGING.map((key) => [key, fresh[key]])), fields: fieldsOf(fresh) };
};

// Returns the fields that only a layout defines.
export const listLinked = (cube, { define }) => {
  const fields = fieldsOf(cube);
  return Object.fromEntries(Object.entries(define).filter(([name]) => !fields.hasPlain(name)));
};

// Returns a layout whose measures keep their meaning, although the model has others with the same names.
export const separateFromModel = (cube, layout) => Object.entries(layout.define).reduce((next, [name, { formula }]) => {
  const isOther = formula !== undefined && Object.hasOwn(cube.own, name) && cube.own[name].body?.formula !== formula;
  return isOther ? renameMeasure(next, name, `${name} (of this link)`) : next;
}, layout);

const renameLevels = (layout, rename) => ({ ...layout, rows: layout.rows.map(rename), columns: layout.columns.map(rename) });

// Returns a layout that also defines the formulas of the model and one more of its fields, so that a dialog can change them.
const borrowFields = (cube, layout, name) => {
  const own = Object.entries(cube.own).filter(([each, { body }]) => body?.formula !== undefined || each === name);
  const field = entryOf(cube.own, name)?.field ?? name;
  const free = field === name ? layout : renameLevels(forgetMembers(layout, field), (level) => (level === field ? name : level));
  return { ...free, define: { ...layout.define, ...Object.fromEntries(own.map(([each, { body }]) => [each, body ?? {}])) } };
};

// A measure of the model would take the place of the one that a view defines under the same name.
const checkViews = async (cube, added) => {
  for (const view of await listViews(cube, [cube.name], () => {})) {
    const define = fromHash(view.layout)?.define ?? {};
    const [name] = added.find(([each, { formula }]) => formula !== undefined && Object.hasOwn(define, each) && define[each].formula !== formula) ?? [];
    if (name) throw new Error(`The view \u201c${view.name}\u201d has another field \u201c${name}\u201d. Choose a different name.`);
  }
};

// Gives the model what a dialog has changed in the fields that it borrowed, and returns the layout without the model's fields.
const keepFields = async (cube, before, after, edited) => {
  if (!cube.inferred.includes(cube.name)) return after;
  const names = Object.keys(after.define);
  const changed = new Set(names.filter((name) => name === edited || !isSame(after.define[name], entryOf(before.define, name))));
  for (const name of changed) for (const used of namesIn(after.define[name].formula ?? "", names)) if (!Object.hasOwn(cube.own, used)) changed.add(used);
  const added = [...changed].filter((name) => !Object.hasOwn(before.define, name));
  const taken = added.find((name) => Object.hasOwn(cube.own, name));
  if (taken) throw new Error(`The name \u201c${taken}\u201d is already in use.`);
  await checkViews(cube, added.map((name) => [name, after.define[name]]));
  const deleted = Object.keys(before.define).filter((name) => Object.hasOwn(cube.own, name) && !names.includes(name));
  const own = Object.fromEntries([...deleted.map((name) => [name, null]), ...[...changed].map((name) => [name, after.define[name]])]);
  const isModels = (name) => Object.hasOwn(cube.own, name) && (changed.has(name) || after.define[name].formula !== undefined);
  try {
    if (Object.keys(own).length) {
      await changeModel(cube, { own });
      Object.assign(cube, await rereadCube(cube));
      await loadColumns(cube);
    }
  } catch (error) {
    // Readers who may not change the model still have their links.
    if (Object(error).status !== 403 || Object.keys(own).some((name) => Object.hasOwn(cube.own, name))) throw error;
  }
  const ranges = [...changed].filter((name) => isModels(name) && cube.own[name].field !== name);
  const placed = renameLevels(ranges.reduce(forgetMembers, after), (level) => (ranges.includes(level) ? cube.own[level].field : level));
  return { ...placed, define: Object.fromEntries(Object.entries(after.define).filter(([name]) => !isModels(name))) };
};

// Returns the name that the reader gave to a field. Ranges of the model have another one in queries.
const findGivenName = (cube, field) => Object.keys(cube.own).find((name) => cube.own[name].field === field) ?? field;

// Opens the dialog of a new measure, or of the measure with a name. `show` gets the layout with the measure.
export const openMeasure = async (cube, layout, name, show) => {
  const [{ editMeasure }] = await Promise.all([loadScript("pivot/own/measure_dialog.js"), cube.open_columns ?? loadColumns(cube)]);
  const borrowed = borrowFields(cube, layout, name);
  editMeasure(cubeFor(cube, borrowed), borrowed, name, async (next) => show(await keepFields(cube, borrowed, next, name)));
};

// Opens the dialog of some ranges, or of new ranges of the field with a name.
export const openRanges = async (cube, layout, field, show) => {
  const { editRanges } = await loadScript("pivot/own/ranges_dialog.js");
  const name = findGivenName(cube, field);
  const borrowed = borrowFields(cube, layout, name);
  const edited = entryOf(borrowed.define, name)?.ranges === undefined ? undefined : name;
  await editRanges(cubeFor(cube, borrowed), borrowed, name, async (next) => show(await keepFields(cube, borrowed, next, edited)));
};

// Deletes a field, and returns the layout without it.
export const deleteOwn = async (cube, layout, field) => {
  const name = findGivenName(cube, field);
  const borrowed = borrowFields(cube, layout, name);
  return keepFields(cube, borrowed, deleteField(borrowed, name));
};
