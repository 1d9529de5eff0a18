// Saves the cube of opened files as an application, in a folder of the machine that has them.
import { request } from "../../request.js";
import { el, openForm } from "../dom.js";
import { fieldsOf } from "../model/fields.js";
import { namesIn } from "../model/formula.js";
import { fromHash } from "../model/layout.js";
import { recallFields } from "../own/last_fields.js";
import { listViews } from "./views.js";

// Returns {define, differing}: the fields of a layout and of the saved views, and the names that mean different things in them.
// These stay in their views, where a measure of the model would replace them. So do the formulas that use them.
// Without a layout, the fields are those of the last pivot table in this window.
export const collectFields = async (cube, layout) => {
  const views = (await listViews(cube, [cube.name])).filter(({ old }) => !old);
  const all = [layout ?? recallFields(cube), ...views.map((view) => fromHash(view.layout))].flatMap((each) => Object.entries(each?.define ?? {})).filter(([name]) => !fieldsOf(cube).hasPlain(name));
  const differs = ([name, body]) => all.some((other) => other[0].toLowerCase() === name.toLowerCase() && JSON.stringify(other) !== JSON.stringify([name, body]));
  const differing = new Set(all.filter(differs).map(([name]) => name));
  for (const name of differing) for (const [user, { formula = "" }] of all) if (namesIn(formula, [name]).length) differing.add(user);
  return { define: Object.fromEntries(all.filter(([name]) => !differing.has(name))), differing: [...differing] };
};

export const saveAsApplication = (cube, layout, told) => {
  const folder = el("input", { type: "text", required: true, maxlength: 1000, autocomplete: "off", id: "folder", value: cube.name });
  let exists = false; // whether the last attempt found another application in this folder
  folder.addEventListener("input", () => (exists = false));
  const about = el("p", {}, "Saves this cube with your corrections, measures, ranges and views. The folder is created below the one in which you opened the data.");
  openForm("Save as application", [el("label", { for: "folder" }, "Folder"), folder, about], "Save", async (button) => {
    const { define, differing } = await collectFields(cube, layout);
    const body = JSON.stringify({ folder: folder.value, overwrite: exists, define });
    const answer = await request(`/studio/cubes/${encodeURIComponent(cube.name)}/application`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
    const { detail, file, warning } = await answer.json();
    exists = answer.status === 409;
    button.textContent = exists ? "Replace it" : "Save";
    if (!answer.ok) throw new Error(detail);
    told(`Saved as ${file}. Start it there with af run.${warning ? ` ${warning}` : ""}${differing.length ? ` Not added to the model, because views define them differently: ${differing.join(", ")}.` : ""}`);
  });
};
