// Saves the cube of opened files as an application, in a folder of the machine that has them.
import { request } from "../../request.js";
import { el, openForm } from "../dom.js";
import { listLinked } from "../own/kept_fields.js";

export const saveAsApplication = (cube, layout, told) => {
  const folder = el("input", { type: "text", required: true, maxlength: 1000, autocomplete: "off", id: "folder", value: cube.name });
  let exists = false; // whether the last attempt found another application in this folder
  folder.addEventListener("input", () => (exists = false));
  const about = el("p", {}, "Saves this model with your joins, corrections, fields and views. The folder is created below the one in which you opened the data.");
  openForm("Save as application", [el("label", { for: "folder" }, "Folder"), folder, about], "Save", async (button) => {
    const body = JSON.stringify({ folder: folder.value, overwrite: exists, define: listLinked(cube, layout) });
    const answer = await request(`/studio/cubes/${encodeURIComponent(cube.name)}/application`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
    const { detail, file, warning } = await answer.json();
    exists = answer.status === 409;
    button.textContent = exists ? "Replace it" : "Save";
    if (!answer.ok) throw new Error(detail);
    told(`Saved as ${file}. Start it there with af run.${warning ? ` ${warning}` : ""}`);
  });
};
