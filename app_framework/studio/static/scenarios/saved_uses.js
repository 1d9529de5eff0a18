// The saved views and dashboards that name a scenario, and fail without it. A scenario belongs to all cubes of its database.
import { el } from "../pivot/dom.js";
import { BRANCH } from "../pivot/model/branches.js";
import { membersOf } from "../pivot/model/filter.js";
import { fromHash } from "../pivot/model/layout.js";
import { drawNames } from "../pivot/views/dialogs.js";
import { readSaved } from "../pivot/views/uses.js";
import { DASHBOARDS, findView, labelView, listViews } from "../pivot/views/views.js";
import { listCubes } from "./requests.js";

/** Returns the part of a dialog that lists them; nothing if there are none. @param {any} node @param {string} branch */
export const drawUses = async (node, branch) => {
  const saved = await listViews(node, [...(await listCubes()), DASHBOARDS]);
  const views = saved.filter(({ cube, layout }) => cube !== DASHBOARDS && showsBranch(layout, branch));
  const isUsing = ({ cube, view, layout }) => (view === undefined ? showsBranch(layout, branch) : views.includes(findView(saved, { cube, name: view })));
  const dashboards = saved.filter((each) => {
    const state = each.cube === DASHBOARDS && readSaved(each);
    return state && (namesBranch(state, branch) || (!state.branch && state.cards.some(isUsing)));
  });
  const names = [...views.map((view) => `View ${labelView(view)} of ${view.cube}`), ...dashboards.map((dashboard) => `Dashboard ${labelView(dashboard)}`)];
  return names.length ? [el("p", {}, "These show it, and will fail until you choose another branch in them:"), drawNames(names)] : [];
};

const namesBranch = (state, branch) => state.branch === branch || membersOf(state.where[BRANCH] ?? []).members.includes(branch);

const showsBranch = (hash, branch) => {
  try {
    /** @type {any} */
    const layout = fromHash(hash);
    const compared = JSON.stringify({ [BRANCH]: branch }).slice(1, -1); // as in the name of a difference from it
    return namesBranch(layout, branch) || layout.values.some((value) => value.includes(compared));
  } catch {
    return false; // it is damaged, and shows nothing
  }
};
