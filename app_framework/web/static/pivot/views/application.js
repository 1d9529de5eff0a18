// Saves the cube of opened files as an application, in a folder of the machine that has them.
import { request } from "../../request.js";
import { el, openForm } from "../dom.js";

export const saveAsApplication = (cube, told) => {
  const folder = el("input", { type: "text", required: true, maxlength: 1000, autocomplete: "off", id: "folder", value: cube.name });
  let exists = false; // whether the last attempt found another application in this folder
  folder.addEventListener("input", () => (exists = false));
  const about = el("p", {}, "The folder gets an application.yml with this cube. It is below the folder in which af open was started.");
  openForm("Save as application", [el("label", { for: "folder" }, "Folder"), folder, about], "Save", async (button) => {
    const body = JSON.stringify({ folder: folder.value, overwrite: exists });
    const answer = await request(`/studio/cubes/${encodeURIComponent(cube.name)}/application`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
    const { detail, file } = await answer.json();
    exists = answer.status === 409;
    button.textContent = exists ? "Replace it" : "Save";
    if (!answer.ok) throw new Error(detail);
    told(`Saved as ${file}. Start it there with af run.`);
  });
};
