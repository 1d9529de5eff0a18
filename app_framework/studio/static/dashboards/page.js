// The list of dashboards, and one dashboard: cards of one or several cubes, with a period and filters that they share.
import { adoptBranch } from "../overview/address.js";
import { BranchChoice } from "../overview/branch_choice.js";
import { isHistoric, readCube } from "../overview/cubes.js";
import { FilterBar } from "../overview/filter_bar.js";
import { retryWhilePassing } from "../overview/live.js";
import { copyText, drawLabel, el, one, openForm, openMenu } from "../pivot/dom.js";
import { showsBranches } from "../pivot/model/branches.js";
import { findBranch } from "../pivot/model/scenario.js";
import { isNumeric } from "../pivot/model/format.js";
import { makeSplitter } from "../pivot/model/labels.js";
import { EMPTY, toHash } from "../pivot/model/layout.js";
import { reportFailedLoads } from "../pivot/on_demand.js";
import { PeriodControl } from "../pivot/period/control.js";
import { refreshOnReturn } from "../pivot/returning.js";
import { OpenView } from "../pivot/views/open_view.js";
import { DASHBOARDS, PRIVATE, findView, fingerprintOf, listViews } from "../pivot/views/views.js";
import { addressOfPath } from "../request.js";
import { drawSeriousWarnings } from "../warnings/serious.js";
import { Card, describeDates } from "./card.js";
import { BLANK, CARDS_MAX, DISPLAYS, describeCards, readDashboard, writeDashboard } from "./state.js";

const root = document.querySelector("[data-board]");
const node = Object.assign(JSON.parse(root.dataset.board), { name: DASHBOARDS });
let state = BLANK;
let cards = []; // [key, card], in the order of the state

const say = (text, buttons = [], { isError = false } = {}) => {
  one("told").classList.toggle("good", !isError);
  one("told").setAttribute("role", isError ? "alert" : "status");
  one("told").replaceChildren(text, ...buttons.flatMap(([name, act]) => [" ", el("button", { type: "button", onclick: act }, name)]));
  one("told").hidden = !text;
};
const showError = (text) => say(text, [], { isError: true });
const attempt = (work) => Promise.resolve().then(work).catch(({ message }) => showError(message));
reportFailedLoads(showError);

const cubes = new Map();
const cubeOf = (name) => {
  if (!cubes.has(name)) cubes.set(name, readCube(name).catch((error) => (cubes.delete(name), Promise.reject(error))));
  return cubes.get(name);
};
const listCubes = async () => {
  const shown = cards.map(([, card]) => card);
  await Promise.all(shown.map(({ started }) => started));
  return [...new Set(shown.map(({ cube }) => cube).filter(Boolean))];
};
let views = listViews(node, node.cubes);
views.catch(() => {}); // the cards that need them report it

const stored = new OpenView(node, {
  show: (view, base) => change({ ...readDashboard(view.layout), name: view.name, base }),
  name: (name, base) => change({ ...state, name, base }, { isStep: false }),
  say,
  list: () => showList(),
}, { read: readDashboard, write: (each) => writeDashboard({ ...each, name: null, base: null }) });
const filters = new FilterBar(one("filters"), listCubes, (where) => change({ ...state, where }));

// ---- the cards ------------------------------------------------------------------------------------------------------------

class MissingViewError extends Error {}

const tellAway = (isAway) => (one("away").hidden = !isAway);

const findSource = async ({ cube, view: name, layout }) => {
  const view = name === undefined ? { layout } : findView(await views, { cube, name });
  if (!view) throw new MissingViewError(`The view \u201c${name}\u201d of the cube \u201c${cube}\u201d has been deleted or renamed, or is in somebody else\u2019s browser.`);
  return { cube: await retryWhilePassing(() => cubeOf(cube), tellAway), view };
};

// Reads the views again. The cards of those that have changed or come back start anew.
const refreshViews = async () => {
  const latest = await listViews(node, node.cubes);
  const before = await views.catch(() => []);
  views = Promise.resolve(latest);
  const hasChanged = ({ cube, view: name }) => {
    const view = findView(latest, { cube, name });
    return view && view.layout !== findView(before, view)?.layout;
  };
  const outdated = cards.filter((_, at) => hasChanged(state.cards[at]));
  for (const entry of outdated) entry[0] = null;
  if (outdated.length) change(state, { isStep: false, keepAddress: true });
  return latest;
};

// Shows the menu of all views. `take` gets the keys of a card that name the chosen one, and its layout.
const chooseView = async (button, take) => {
  const all = await refreshViews();
  const choices = all.map((view) => {
    const { cube, name, layout } = view;
    // A card names its view, and that name would mean the shared one.
    if (findView(all, view) !== view) return [`${name} (${cube}, a copy from this browser)`, () => attempt(() => take({ cube, title: name, layout }, layout))];
    return [`${name} (${cube}${view.isShared ? "" : ", this browser"})`, () => attempt(() => take({ cube, view: name }, layout))];
  });
  openMenu(button, "Views", choices.length ? choices : [["Open a cube to save a view of it", () => location.assign(addressOfPath("/studio/cubes"))]]);
};

const replaceView = (card, button) => attempt(() => chooseView(button, (source) => {
  const at = cards.findIndex(([, other]) => other === card);
  if (at < 0) return; // its view is back
  const { cube, view, title, layout, ...look } = state.cards[at];
  change({ ...state, cards: state.cards.with(at, { ...source, ...look }) });
}));

const openCardMenu = (card, button) => {
  const at = cards.findIndex(([, each]) => each === card);
  const own = state.cards[at];
  const set = (next) => () => change({ ...state, cards: next });
  const moved = (by) => set(state.cards.toSpliced(at, 1).toSpliced(at + by, 0, own));
  const { wide, ...narrow } = own;
  openMenu(button, "Card", [
    ...Object.entries(DISPLAYS).filter(([as]) => as !== card.display).map(([as, name]) => [`Show as ${name}`, set(state.cards.with(at, { ...own, as }))]),
    null,
    [wide ? "Make narrower" : "Make wider", set(state.cards.with(at, wide ? narrow : { ...own, wide: true }))],
    ...(at > 0 ? [["Move left", moved(-1)]] : []),
    ...(at < cards.length - 1 ? [["Move right", moved(1)]] : []),
    null,
    ["Show another view\u2026", () => replaceView(card, button)],
    ["Remove", set(state.cards.toSpliced(at, 1))],
  ]);
};

const createCard = (described) => {
  const source = findSource(described);
  const card = new Card(described.view ?? described.title, source, { openMenu: (button) => openCardMenu(card, button), tellAway });
  source.catch((error) => {
    if (error instanceof MissingViewError) card.note.after(el("button", { type: "button", class: "repair", "aria-haspopup": "menu", onclick: ({ target }) => replaceView(card, target) }, "Choose another view"));
  });
  return card;
};

// Cards that stay keep their numbers and their place in the page.
const showCards = () => {
  const before = cards;
  cards = state.cards.map((described) => {
    const key = JSON.stringify([described.cube, described.view, described.layout, described.title]);
    const at = before.findIndex(([other]) => other === key);
    return at < 0 ? [key, createCard(described)] : before.splice(at, 1)[0];
  });
  for (const [, card] of before) card.close();
  const split = makeSplitter(cards.map(([, { link }]) => link.title));
  cards.forEach(([, card], at) => {
    card.link.replaceChildren(drawLabel(split(card.link.title)));
    if (one("cards").children[at] !== card.element) one("cards").insertBefore(card.element, one("cards").children[at] ?? null);
    card.show(state.cards[at], state);
  });
};

const add = (card) => {
  if (state.cards.length >= CARDS_MAX) throw new Error(`A dashboard has at most ${CARDS_MAX} cards.`);
  // Key figures go to the top, after those that are there.
  const first = card.as === "figure" ? state.cards.findIndex(({ as }) => as !== "figure") : -1;
  change({ ...state, cards: state.cards.toSpliced(first < 0 ? state.cards.length : first, 0, card) });
};

const addFigure = async () => {
  const cube = el("select", { id: "figure-cube" }, node.cubes.map((name) => new Option(name, name, false, name === state.cards.at(-1)?.cube)));
  const measure = el("select", { id: "figure-measure", required: true });
  const fill = async () => {
    measure.replaceChildren();
    const { name, measures } = await cubeOf(cube.value);
    if (name === cube.value) measure.replaceChildren(...measures.filter(({ visible, type }) => visible && isNumeric(type)).map((each) => new Option(each.caption, each.name)));
  };
  cube.addEventListener("change", () => attempt(fill));
  await fill();
  const content = [el("label", { for: cube.id }, "Cube"), cube, el("label", { for: measure.id }, "Measure"), measure];
  openForm("Add a key figure", content, "Add", () => add({ cube: cube.value, title: measure.selectedOptions[0].text, as: "figure", layout: toHash({ ...EMPTY, values: [measure.value] }) }));
};

const addView = (button) => chooseView(button, (source, layout) => add({ ...source, ...(/[#&]chart=/.test(layout) ? { as: "chart" } : {}) }));

// ---- the period -----------------------------------------------------------------------------------------------------------

let control = null;
// The control offers the periods of the first cube with dates.
const showPeriod = async () => {
  const cube = (await listCubes()).find(({ dates }) => dates.length);
  if (control?.cube !== cube) {
    control?.element.remove();
    control = cube && new PeriodControl(cube, (period) => change({ ...state, period }), { hasGrain: false });
    if (control) control.latest.checked = isHistoric(cube);
    if (control) one("filters").before(control.element);
  }
  control?.update(state.period);
};

const showDates = () => (one("dates").textContent = describeDates(cards.map(([, card]) => card), state.period));
one("cards").addEventListener("loaded", showDates);

// ---- the branch -----------------------------------------------------------------------------------------------------------

const branches = new BranchChoice((branch) => change({ ...state, branch, beside: state.beside && branch !== null }));
const beside = el("input", { type: "checkbox", onchange: () => change({ ...state, beside: beside.checked }) });
const besideLabel = el("label", { class: "beside", hidden: true }, beside, " Charts and tables beside master");
one("filters").parentElement.prepend(branches.element, besideLabel);

const showBranch = async () => {
  const shown = await listCubes();
  branches.update(state.branch, shown, cards.some(([, { own }]) => own && (showsBranches(own) || findBranch(own))));
  beside.checked = Boolean(state.beside);
  besideLabel.hidden = !state.branch;
};

// ---- the warnings ---------------------------------------------------------------------------------------------------------

const warnings = new Map(); // by the name of the cube
const showWarnings = async () => {
  const asked = state;
  const shown = await listCubes();
  if (asked !== state) return;
  for (const cube of shown) if (!warnings.has(cube.name)) warnings.set(cube.name, drawSeriousWarnings(cube, node.cubes.length > 1 ? `${cube.caption}: ` : ""));
  one("cube-warnings").replaceChildren(...shown.map(({ name }) => warnings.get(name)));
};

// ---- the page -------------------------------------------------------------------------------------------------------------

const showList = async () => {
  const entries = (await stored.list()).map(({ name, layout, isShared }) => {
    return el("li", {}, el("a", { href: writeDashboard({ ...BLANK, name, base: isShared ? null : PRIVATE }) }, el("strong", {}, name), el("span", {}, `${isShared ? "" : "In this browser \u00b7 "}${describeCards(layout)}`)));
  });
  // The click that brings the reader back must find its link again.
  if (one("saved").innerHTML !== entries.map(({ outerHTML }) => outerHTML).join("")) one("saved").replaceChildren(...entries);
  one("saved").hidden = !entries.length;
};

const change = (next, { isStep = true, keepAddress = false } = {}) => {
  state = { ...next, cards: next.cards.slice(0, CARDS_MAX) };
  if (!keepAddress) history[isStep ? "pushState" : "replaceState"](null, "", writeDashboard(state));
  if (isStep) say(next.cards.length > CARDS_MAX ? `Showing the first ${CARDS_MAX} of ${next.cards.length} cards.` : "");
  const isList = !state.cards.length && state.name === null;
  root.querySelector("h1").textContent = state.name ?? (isList ? "Dashboards" : "New dashboard");
  document.title = `${root.querySelector("h1").textContent} \u00b7 Studio`;
  for (const each of root.querySelectorAll("[data-of]")) each.hidden = { list: !isList, dashboard: isList, new: isList || state.name !== null, cards: !state.cards.length }[each.dataset.of];
  showCards();
  filters.update(state.where, state.branch);
  showBranch();
  showPeriod();
  showDates();
  showWarnings();
  stored.update({ ...state, view: state.name });
  if (isList) showList();
};

const copyLink = async () => {
  // A link to an unchanged dashboard has only its name, so it shows later changes too.
  const isSaved = stored.view?.isShared && stored.write(stored.read(stored.view.layout)) === stored.write(state);
  await copyText(new URL(writeDashboard(isSaved ? { ...BLANK, name: state.name } : state), location.href).href);
  say("Link copied.");
};
const listChanges = ({ view }) => {
  if (!view || !stored.mayChange(view)) return [];
  return [null, ["Rename this dashboard\u2026", () => attempt(() => stored.rename(view))], ["Delete this dashboard", () => attempt(() => stored.remove(view, () => change(BLANK)))]];
};
const acts = {
  view: addView,
  figure: addFigure,
  save: () => stored.saveAs(),
  more: (button) => openMenu(button, "More", [["Copy link", () => attempt(copyLink)], ["Print", () => print()], ...listChanges(stored)]),
};
document.addEventListener("click", ({ target }) => {
  const button = target.closest?.("[data-act]");
  if (button) attempt(() => acts[button.dataset.act](button));
});
// The buttons are shown before this script has loaded, and a click would be lost then.
for (const button of root.querySelectorAll(".page-head [data-act]")) button.disabled = false;

const open = async () => {
  adoptBranch();
  let [found, problem] = [BLANK, ""];
  try {
    found = readDashboard(location.hash);
    if (found.name !== null && !found.cards.length) {
      const all = await listViews(node, [DASHBOARDS], (text) => (problem = text));
      const wanted = { ...found, cube: DASHBOARDS };
      const view = findView(all, wanted) ?? findView(all, { ...wanted, name: stored.findNewName(wanted) });
      if (view) problem = "";
      else problem ||= `There is no dashboard \u201c${found.name}\u201d. It may have been renamed or deleted, or you may not see it.`;
      found = view ? { ...readDashboard(view.layout), ...(found.branch ? { branch: found.branch } : {}), name: view.name, base: fingerprintOf(view) } : BLANK;
    }
  } catch (error) {
    // If the link gave a name, the fault is in what is saved under that name.
    const [what, damage] = found.name === null ? ["The dashboard in this link", "The link may be incomplete."] : [`The saved dashboard \u201c${found.name}\u201d`, "Its layout is damaged."];
    [found, problem] = [BLANK, `${what} cannot be read. ${error instanceof SyntaxError ? damage : error.message}`];
  }
  change(found, { keepAddress: true });
  if (problem) showError(problem);
  root.dataset.ready = "";
};
addEventListener("popstate", open);
refreshOnReturn(() => (state.cards.length ? refreshViews() : showList()));
open();
