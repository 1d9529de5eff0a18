// The list of dashboards, and one dashboard: cards of one or several cubes, with a period and filters that they share.
import { isHistoric, readCube } from "../overview/cubes.js";
import { FilterBar } from "../overview/filter_bar.js";
import { copyText, drawLabel, el, one, openForm, openMenu } from "../pivot/dom.js";
import { isNumeric } from "../pivot/model/format.js";
import { makeSplitter } from "../pivot/model/labels.js";
import { EMPTY, toHash } from "../pivot/model/layout.js";
import { PeriodControl } from "../pivot/period/control.js";
import { OpenView } from "../pivot/views/open_view.js";
import { DASHBOARDS, fingerprintOf, listViews } from "../pivot/views/views.js";
import { addressOfPath } from "../request.js";
import { drawSeriousWarnings } from "../warnings/serious.js";
import { Card, describeDates } from "./card.js";
import { BLANK, CARDS_MAX, DISPLAYS, describeCards, readDashboard, writeDashboard } from "./state.js";

const root = document.querySelector("[data-board]");
const node = Object.assign(JSON.parse(root.dataset.board), { name: DASHBOARDS });
let state = BLANK;
let cards = []; // [key, card], in the order of the state

const say = (text, buttons = []) => {
  one("told").replaceChildren(text, ...buttons.flatMap(([name, act]) => [" ", el("button", { type: "button", onclick: act }, name)]));
  one("told").hidden = !text;
};
const attempt = (work) => Promise.resolve().then(work).catch(({ message }) => say(message));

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
const views = listViews(node, node.cubes, say);

const stored = new OpenView(node, {
  show: (view, base) => change({ ...readDashboard(view.layout), name: view.name, base }),
  name: (name, base) => change({ ...state, name, base }, { isStep: false }),
  say,
}, { read: readDashboard, write: (each) => writeDashboard({ ...each, name: null, base: null }) });
const filters = new FilterBar(one("filters"), listCubes, (where) => change({ ...state, where }));

// ---- the cards ------------------------------------------------------------------------------------------------------------

const findSource = async ({ cube, view: name, layout }) => {
  const [found, view] = await Promise.all([cubeOf(cube), name === undefined ? { layout } : views.then((all) => all.find((each) => each.cube === cube && each.name === name))]);
  if (!view) throw new Error(`The view \u201c${name}\u201d of the cube \u201c${cube}\u201d is misspelt, has been deleted, or is in somebody else\u2019s browser.`);
  return { cube: found, view };
};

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
    ["Remove", set(state.cards.toSpliced(at, 1))],
  ]);
};

const createCard = (described) => {
  const card = new Card(described.view ?? described.title, findSource(described), { openMenu: (button) => openCardMenu(card, button), tellAway: (isAway) => (one("away").hidden = !isAway) });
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

const addView = async (button) => {
  const choices = (await views).map(({ cube, name, layout }) => [`${name} (${cube})`, () => attempt(() => add({ cube, view: name, ...(/[#&]chart=/.test(layout) ? { as: "chart" } : {}) }))]);
  openMenu(button, "Views", choices.length ? choices : [["Open a cube to save a view of it", () => location.assign(addressOfPath("/studio/cubes"))]]);
};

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
    return el("li", {}, el("a", { href: writeDashboard({ ...BLANK, name }) }, el("strong", {}, name), el("span", {}, `${isShared ? "" : "In this browser \u00b7 "}${describeCards(layout)}`)));
  });
  one("saved").replaceChildren(...entries);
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
  filters.update(state.where);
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
const remove = async () => {
  const { view } = stored;
  change(BLANK);
  await stored.remove(view);
  showList();
};
const acts = {
  view: addView,
  figure: addFigure,
  save: () => stored.saveAs(),
  more: (button) => openMenu(button, "More", [["Copy link", () => attempt(copyLink)], ["Print", () => print()], ...(stored.view ? [null, ["Delete this dashboard", () => attempt(remove)]] : [])]),
};
document.addEventListener("click", ({ target }) => {
  const button = target.closest?.("[data-act]");
  if (button) attempt(() => acts[button.dataset.act](button));
});
// The buttons are shown before this script has loaded, and a click would be lost then.
for (const button of root.querySelectorAll(".page-head [data-act]")) button.disabled = false;

const open = async () => {
  let [found, problem] = [BLANK, ""];
  try {
    found = readDashboard(location.hash);
    if (found.name !== null && !found.cards.length) {
      const view = (await listViews(node, [DASHBOARDS], (text) => (problem = text))).find(({ name }) => name === found.name);
      if (view) problem = "";
      else problem ||= `There is no dashboard \u201c${found.name}\u201d, or you may not see shared dashboards.`;
      found = view ? { ...readDashboard(view.layout), name: view.name, base: fingerprintOf(view) } : BLANK;
    }
  } catch (error) {
    // If the link gave a name, the fault is in what is saved under that name.
    const [what, damage] = found.name === null ? ["The dashboard in this link", "The link may be incomplete."] : [`The saved dashboard \u201c${found.name}\u201d`, "Its layout is damaged."];
    [found, problem] = [BLANK, `${what} cannot be read. ${error instanceof SyntaxError ? damage : error.message}`];
  }
  change(found, { keepAddress: true });
  if (problem) say(problem);
  root.dataset.ready = "";
};
addEventListener("popstate", open);
open();
