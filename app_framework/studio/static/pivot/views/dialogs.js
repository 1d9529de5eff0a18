// Renames and deletes views and dashboards, with regard to the cards that show a view.
import { readDashboard, writeDashboard } from "../../dashboards/state.js";
import { el, openForm } from "../dom.js";
import { openSaveForm } from "./save_form.js";
import { DASHBOARDS, describeView, findView, goneMeanwhile, isSameView, labelView, listViews, nounOf, replaceViews } from "./views.js";

const NAMED_MAX = 10; // dashboards in a dialog

const showsView = (card, { cube, name }) => card.cube === cube && card.view === name;

const readCards = ({ layout }) => {
  try {
    return readDashboard(layout).cards;
  } catch {
    return []; // it is damaged, and shows no card
  }
};

// Returns a view as it is now, the others of its cube, and the dashboards that show it.
const readUses = async (node, seen) => {
  const [views, dashboards] = await Promise.all([listViews(node, [seen.cube]), seen.cube === DASHBOARDS ? [] : listViews(node, [DASHBOARDS])]);
  const view = views.find((other) => isSameView(other, seen));
  if (!view) throw goneMeanwhile(seen);
  const isHidden = findView(views, view) !== view; // by a shared view of the same name
  return { view, views, dashboards: isHidden ? [] : dashboards.filter((dashboard) => readCards(dashboard).some((card) => showsView(card, view))) };
};

const countDashboards = ({ length }) => (length === 1 ? "1 dashboard" : `${length} dashboards`);

const drawDashboards = (dashboards) => {
  const rest = dashboards.length - NAMED_MAX;
  const names = [...dashboards.slice(0, NAMED_MAX).map(labelView), ...(rest > 0 ? [`and ${rest} more`] : [])];
  return el("ul", { class: "uses" }, names.map((name) => el("li", {}, name)));
};

const pointCards = (dashboard, view, name) => {
  const state = readDashboard(dashboard.layout);
  const cards = state.cards.map((card) => (showsView(card, view) ? { ...card, view: name } : card));
  return { ...dashboard, layout: writeDashboard({ ...state, cards }) };
};

// Returns the dashboards whose cards have followed.
const renameView = async (node, seen, name) => {
  const { view, views, dashboards } = await readUses(node, seen);
  if (view.old) throw new Error("Open this view and save it first.");
  // Also a name in the other place: a card would show the shared view instead of the private one.
  if (views.some((other) => other.name === name)) throw new Error(`There is a ${describeView({ ...view, name })} already.`);
  try {
    await replaceViews(node, [[view, { ...view, name }], ...dashboards.map((dashboard) => [dashboard, pointCards(dashboard, view, name)])]);
  } catch (error) {
    if (Object(error).status === 409) throw new Error("Someone else was saving at the same time, so nothing was renamed. Try again.");
    throw error;
  }
  return dashboards;
};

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
