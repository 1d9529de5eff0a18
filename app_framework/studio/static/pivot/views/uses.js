// Finds the dashboards whose cards show a view, and renames a view together with these cards.
import { readDashboard, writeDashboard } from "../../dashboards/state.js";
import { DASHBOARDS, describeView, findView, goneMeanwhile, isSameView, listViews, replaceViews } from "./views.js";

const showsView = (card, { cube, name }) => card.cube === cube && card.view === name;

// Returns the state of a stored dashboard; null if it is damaged, and shows no card.
export const readSaved = ({ layout }) => {
  try {
    return readDashboard(layout);
  } catch {
    return null;
  }
};

// Returns a view as it is now, the others of its cube, and the dashboards that show it.
export const readUses = async (node, seen) => {
  const [views, dashboards] = await Promise.all([listViews(node, [seen.cube]), seen.cube === DASHBOARDS ? [] : listViews(node, [DASHBOARDS])]);
  const view = views.find((other) => isSameView(other, seen));
  if (!view) throw goneMeanwhile(seen);
  const isHidden = findView(views, view) !== view; // by a shared view of the same name
  return { view, views, dashboards: isHidden ? [] : dashboards.filter((dashboard) => readSaved(dashboard)?.cards.some((card) => showsView(card, view))) };
};

const pointCards = (dashboard, view, name) => {
  const state = readDashboard(dashboard.layout);
  const cards = state.cards.map((card) => (showsView(card, view) ? { ...card, view: name } : card));
  return { ...dashboard, layout: writeDashboard({ ...state, cards }) };
};

// Returns the dashboards whose cards have followed.
export const renameView = async (node, seen, name) => {
  const { view, views, dashboards } = await readUses(node, seen);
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
