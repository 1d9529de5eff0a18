// Saves the cube of opened files as an application, in a folder of the machine that has them.
import { request } from "../../request.js";
import { el } from "../dom.js";
import { listLinked } from "../own/kept_fields.js";
import { openSaveForm } from "./save_form.js";
import { TakenError } from "./views.js";

export const saveAsApplication = (cube, layout, told) => {
  const folder = el("input", { type: "text", required: true, maxlength: 1000, autocomplete: "off", id: "folder", value: cube.name });
  const about = el("p", {}, "Saves this model with your joins, corrections, fields and views. The folder is created below the one in which you opened the data.");
  openSaveForm("Save as application", [el("label", { for: "folder" }, "Folder"), folder, about], async (accepted) => {
    const body = JSON.stringify({ folder: folder.value, overwrite: Boolean(accepted), define: listLinked(cube, layout) });
    const answer = await request(`/studio/cubes/${encodeURIComponent(cube.name)}/application`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
    const { detail, file, warning } = await answer.json();
    if (!answer.ok) throw answer.status === 409 ? new TakenError(detail) : new Error(detail);
    told(`Saved as ${file}. Start it there with af run.${warning ? ` ${warning}` : ""}`);
  });
};
