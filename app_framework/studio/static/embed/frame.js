// A dashboard in the page of another site: the cards, the period and the filters of the Studio, and nothing that saves or links.
import { started } from "./parent.js"; // first, because it redirects the requests of the others
import { useAccent } from "../charts/colors.js";
import { Card, describeDates } from "../dashboards/card.js";
import { readDashboard } from "../dashboards/state.js";
import { isHistoric, readCube } from "../overview/cubes.js";
import { FilterBar } from "../overview/filter_bar.js";
import { PeriodControl } from "../pivot/period/control.js";
import { request } from "../request.js";

const AWAY_MS = 4_000; // each new token opens the WebSockets again, which is no news
const CUBE_RETRY_MS = 2_000;

const one = (name) => /** @type {HTMLElement} */ (document.querySelector(`[data-testid="${name}"]`));

// Charts compute with the parts of a colour, and a canvas reads every notation of CSS.
const toHex = (color) => {
  const canvas = new OffscreenCanvas(1, 1).getContext("2d");
  if (!canvas) return color;
  canvas.fillStyle = color;
  canvas.fillRect(0, 0, 1, 1);
  return `#${[...canvas.getImageData(0, 0, 1, 1).data.slice(0, 3)].map((part) => part.toString(16).padStart(2, "0")).join("")}`;
};

const showAccent = (accent) => {
  const color = toHex(accent);
  // Texts have this colour too, so it is darkened on a light page and lightened on a dark one.
  const readable = `light-dark(oklch(from ${color} min(l, 0.52) c h), oklch(from ${color} max(l, 0.75) c h))`;
  document.documentElement.style.setProperty("--accent", CSS.supports("color", readable) ? readable : color);
  document.documentElement.style.setProperty("--series", color);
  useAccent(color);
};

// The style sheets follow the reader's preference, and not every browser replaces that with the scheme of the parent.
const forceScheme = (scheme) => {
  document.documentElement.style.colorScheme = scheme;
  for (const rule of [...document.styleSheets].flatMap(({ cssRules }) => [...cssRules])) {
    if (rule instanceof CSSMediaRule && rule.conditionText.includes("prefers-color-scheme: dark")) rule.media.mediaText = scheme === "dark" ? "screen" : "not all";
  }
};

let awayTimer = 0;
const tellAway = (isAway) => {
  if (isAway) {
    awayTimer ||= setTimeout(() => one("away").removeAttribute("hidden"), AWAY_MS);
  } else {
    clearTimeout(awayTimer);
    awayTimer = 0;
    one("away").hidden = true;
  }
};

// The page has no button to reload, so a cube whose node is busy or away is tried again.
const loadCube = async (name) => {
  for (;;) {
    try {
      return await readCube(name);
    } catch (error) {
      if (!Object(error).isPassing) throw error;
      tellAway(true);
      await new Promise((resolve) => setTimeout(resolve, CUBE_RETRY_MS));
    }
  }
};

// A note that several cards have is shown once, with their titles unless all have it.
const showNotes = (cards) => {
  const notesOf = (card) => card.notes.map((note) => note.replace(/\.$/, ""));
  const findCards = (note) => cards.filter((card) => notesOf(card).includes(note));
  const shared = [...new Set(cards.flatMap(notesOf))].filter((note) => findCards(note).length > 1);
  for (const card of cards) card.about.textContent = [...card.scope, ...notesOf(card).filter((note) => !shared.includes(note))].join(" \u00b7 ");
  const withDates = cards.filter((card) => card.cube?.dates.length);
  const describe = (note) => (findCards(note).length >= withDates.length ? note : `${note} (${findCards(note).map(({ link }) => link.title).join(", ")})`);
  one("notes").textContent = shared.map(describe).join(" \u00b7 ");
};

const showDashboard = async (name) => {
  const response = await request(`/embed/dashboard?${new URLSearchParams({ name })}`);
  const found = await response.json().catch(() => ({}));
  if (!response.ok) throw Object.assign(new Error(found.detail ?? "The dashboard cannot be loaded."), { problem: found });
  let state = readDashboard(found.layout);
  const cubes = new Map([...new Set(state.cards.map(({ cube }) => cube))].map((cube) => [cube, loadCube(cube)]));
  const findSource = async (card) => {
    const cube = await cubes.get(card.cube);
    const view = card.view === undefined ? { layout: card.layout } : found.views.find((view) => view.cube === card.cube && view.name === card.view);
    if (!view) throw new Error(`There is no view \u201c${card.view}\u201d.`);
    return { cube, view };
  };
  const cards = state.cards.map((card) => new Card(card.view ?? card.title, findSource(card), { openMenu: null, tellAway }));
  const showCards = () => {
    for (const [at, card] of cards.entries()) card.show(state.cards[at], state);
  };
  one("cards").append(...cards.map(({ element }) => element));
  one("cards").addEventListener("loaded", () => {
    one("dates").textContent = describeDates(cards, state.period);
    showNotes(cards);
  });
  showCards();

  const shown = (await Promise.allSettled(cubes.values())).flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
  const change = (part) => {
    state = { ...state, ...part };
    showCards();
    filters.update(state.where);
    control?.update(state.period);
  };
  const filters = new FilterBar(one("filters"), async () => shown, (where) => change({ where }));
  const dated = shown.find(({ dates }) => dates.length);
  const control = dated && new PeriodControl(dated, (period) => change({ period }), { hasGrain: false });
  if (control) {
    control.latest.checked = isHistoric(dated);
    one("filters").before(control.element);
  }
  change({});
  one("filters").parentElement?.removeAttribute("hidden");
};

const { port, dashboard, accent, scheme } = await started;
if (scheme) forceScheme(scheme);
const reportHeight = () => port.postMessage({ type: "height", height: Math.ceil(document.body.getBoundingClientRect().height) });
new ResizeObserver(reportHeight).observe(document.body);
reportHeight(); // a browser observes nothing in a frame that is out of sight, and the parent waits for a sign of life
if (accent) showAccent(accent);
try {
  await showDashboard(dashboard);
  port.postMessage({ type: "ready" });
} catch (error) {
  const { message, problem } = Object(error);
  Object.assign(one("told"), { hidden: false, textContent: message });
  port.postMessage({ type: "error", problem: { ...problem, detail: message } });
}
