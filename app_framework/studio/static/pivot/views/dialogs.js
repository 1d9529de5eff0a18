// The dialogs that rename and delete views and dashboards.
import { el, openForm } from "../dom.js";
import { openSaveForm } from "./save_form.js";
import { readUses, renameView } from "./uses.js";
import { DASHBOARDS, describeView, labelView, nounOf } from "./views.js";

const NAMED_MAX = 10; // in a dialog

const countDashboards = ({ length }) => (length === 1 ? "1 dashboard" : `${length} dashboards`);

// Returns the list of the saved work that a change concerns.
export const drawNames = (all) => {
  const rest = all.length - NAMED_MAX;
  const names = [...all.slice(0, NAMED_MAX), ...(rest > 0 ? [`and ${rest} more`] : [])];
  return el("ul", { class: "uses" }, names.map((name) => el("li", {}, name)));
};

const drawDashboards = (dashboards) => drawNames(dashboards.map(labelView));

// `finish` gets the new name, and a sentence about what has happened.
export const openRenaming = async (node, seen, finish) => {
  const { dashboards } = await readUses(node, seen);
  const noun = nounOf(seen.cube);
  const input = el("input", { type: "text", maxlength: 80, required: true, autocomplete: "off", id: "view-name", value: seen.name });
  const content = [el("label", { for: input.id }, "New name"), input];
  if (dashboards.length) content.push(el("p", { class: "small" }, `Its cards on ${countDashboards(dashboards)} get the new name too:`), drawDashboards(dashboards));
  if (seen.cube === DASHBOARDS && seen.isShared) content.push(el("p", { class: "small" }, "Links with the present name will no longer open it."));
  const rename = async () => {
    const name = input.value.trim();
    if (!name) throw new Error(`A ${noun} needs a name.`);
    if (name === seen.name) return;
    const changed = await renameView(node, seen, name);
    finish(name, `Renamed the ${describeView(seen)} to \u201c${name}\u201d${changed.length ? `, also on ${countDashboards(changed)}` : ""}.`);
  };
  openSaveForm(`Rename this ${noun}`, content, rename, "Rename");
  input.select();
};

// Calls `remove` with the view as it is now, so that Undo also brings back what others have changed. Asks first if cards show it.
export const confirmDeletion = async (node, seen, remove) => {
  const { view, dashboards } = await readUses(node, seen);
  if (!dashboards.length) {
    await remove(view);
    return;
  }
  const content = [el("p", {}, `It is on ${countDashboards(dashboards)}:`), drawDashboards(dashboards), el("p", { class: "small" }, "Its cards will show no numbers until you choose another view for them.")];
  const dialog = openForm(`Delete the ${describeView(view)}?`, content, "Delete", async () => remove((await readUses(node, seen)).view));
  dialog.querySelector(".line > button:last-child").focus(); // Cancel, because the Enter of the menu may come twice
};
