// The state of a dashboard, which its address holds and which is stored under its name:
//
//   #cards=[{"cube":"flights","view":"Delays","as":"chart"}]&where={"month":[1,2]}&period={"range":"last month"}&name="Monday"
//
// A card shows a saved `view`, or has a `layout` and a `title` of its own. `as` is one of DISPLAYS, and `wide` gives it twice the room.
// `base` is the version of the stored dashboard that the address began from, see open_view.js.
// An address with nothing but a name opens the stored dashboard. Earlier releases wrote `#show=flights/Delays,flights/By%20month`.
import { COMPARED, isObject, readState, writeState } from "../overview/address.js";

export const CARDS_MAX = 24;
export const DISPLAYS = { figure: "key figure", chart: "chart", table: "table", both: "chart and table" };
export const BLANK = { cards: [], where: {}, period: COMPARED, name: null, base: null };

const isText = (value) => typeof value === "string";
const isCard = (card) => isObject(card) && isText(card.cube) && (isText(card.view) || (isText(card.layout) && isText(card.title))) && (card.as === undefined || Object.hasOwn(DISPLAYS, card.as));

export const writeDashboard = (state) => writeState(state, BLANK);

// Throws an error if the address is damaged.
export const readDashboard = (hash) => {
  const state = readState(hash, BLANK);
  const shown = /[#&]show=([^&]*)/.exec(hash)?.[1].split(",").filter(Boolean).map((key) => key.split("/").map(decodeURIComponent));
  if (shown) state.cards = shown.map(([cube, view]) => ({ cube, view }));
  if (!state.cards.every(isCard) || !(state.name === null || isText(state.name))) throw new Error("A card is damaged.");
  return state;
};

// Returns the titles of the cards of a stored dashboard, for a list of dashboards.
export const describeCards = (hash) => {
  try {
    return readDashboard(hash).cards.map(({ view, title }) => view ?? title).join(" \u00b7 ");
  } catch {
    return "It cannot be read.";
  }
};
