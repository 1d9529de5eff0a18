// The state of a dashboard, which its address holds and which is stored under its name:
//
//   #cards=[{"cube":"flights","view":"Delays","as":"chart"}]&where={"month":[1,2]}&period={"range":"last month"}&name="Monday"
//
// A card shows a saved `view`, or has a `layout` and a `title` of its own. `as` is one of DISPLAYS, and `wide` gives it twice the room.
// `branch` replaces that of each card, and `beside` shows it beside master in charts and tables.
// `base` is the version of the stored dashboard that the address began from, see open_view.js.
// An address with nothing but a name opens the stored dashboard.
import { COMPARED, isObject, readState, writeState } from "../overview/address.js";

const TITLES_NAMED_MAX = 3; // in the summary of a dashboard
export const CARDS_MAX = 24;
export const DISPLAYS = { figure: "key figure", chart: "chart", table: "table", both: "chart and table" };
export const BLANK = { cards: [], where: {}, period: COMPARED, branch: null, beside: false, name: null, base: null };

const isText = (value) => typeof value === "string";

// Returns what is wrong with a card, or nothing. An ignored key could be a filter, without which the number is wrong.
const findFault = (card) => {
  if (!isObject(card) || !isText(card.cube)) return "needs a \u201ccube\u201d";
  const own = isText(card.view) ? ["view"] : ["title", "layout"];
  if (!own.every((key) => isText(card[key]))) return "needs a \u201cview\u201d, or a \u201ctitle\u201d and a \u201clayout\u201d";
  const keys = ["cube", ...own, "as", "wide"];
  const unknown = Object.keys(card).find((key) => !keys.includes(key));
  if (unknown !== undefined) return `has \u201c${unknown}\u201d, but may only have: ${keys.join(", ")}`;
  if (card.as !== undefined && !Object.hasOwn(DISPLAYS, card.as)) return `needs one of these for \u201cas\u201d: ${Object.keys(DISPLAYS).join(", ")}`;
};

export const writeDashboard = (state) => writeState(state, BLANK);

// Throws an error if the address is damaged.
export const readDashboard = (hash) => {
  const state = readState(hash, BLANK);
  if (!Array.isArray(state.cards) || !(state.name === null || isText(state.name))) throw new Error("Its cards or its name are damaged.");
  const faulty = state.cards.findIndex(findFault);
  if (faulty >= 0) throw new Error(`Card ${faulty + 1} ${findFault(state.cards[faulty])}.`);
  return state;
};

// Returns the titles of the cards of a stored dashboard, for a list of dashboards.
export const describeCards = (hash) => {
  try {
    const titles = readDashboard(hash).cards.map(({ view, title }) => view ?? title);
    const rest = titles.length - TITLES_NAMED_MAX;
    return [...titles.slice(0, TITLES_NAMED_MAX), ...(rest > 0 ? [`${rest}\u00a0more`] : [])].join(" \u00b7 ");
  } catch {
    return "It cannot be read.";
  }
};
