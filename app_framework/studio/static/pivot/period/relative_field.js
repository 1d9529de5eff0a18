// The part of a dialog that chooses a relative period, such as the last 7 days. The node reads the words.
import { el } from "../dom.js";
import { describeDays } from "../model/filter.js";
import { post } from "../query/queries.js";
import { OF_LATEST, PRESETS, nameOfRange } from "./period.js";
import { isTranslated, say } from "../model/language.js";

const PATIENCE_MS = 250; // until typed words are sent to the node

// Asks the node for the days of a filter by a level.
const askForDays = async (cube, field, zone, filter, signal) => {
  const measure = cube.measures.find(({ kind }) => kind === "count") ?? cube.measures[0];
  const levels = field.slicing ? [[...cube.fields.values()].find(({ id }) => id === field.id).name] : []; // its members are never added up
  const query = { measures: [measure.name], where: { [field.name]: filter }, levels, limit: 0, ...(zone ? { "time-zone": zone } : {}) };
  return (await (await post(cube, "query", query, { signal })).json()).periods[0];
};

// Returns {place, read, preview} for the filter of a level.
export const relativeFieldOf = (cube, field, before, zone) => {
  const written = typeof before?.relative === "string" ? before.relative : field.unit === "day" ? "last 7 days" : PRESETS[field.unit][0];
  const words = written.endsWith(OF_LATEST) ? written.slice(0, -OF_LATEST.length) : written;
  // The node reads only English, so a translated dashboard has no input for words.
  const common = isTranslated ? [...new Set([...PRESETS[field.unit], words])] : PRESETS[field.unit];
  const choice = el("select", {}, ...common.map((each) => new Option(nameOfRange(each), each)), !isTranslated && new Option("Custom\u2026", ""));
  choice.value = common.includes(words) ? words : "";
  const custom = el("input", { type: "text", value: words, hidden: choice.value !== "", "aria-label": "Custom period", placeholder: "last 90 days", autocomplete: "off" });
  const latest = el("input", { type: "checkbox", checked: words !== written });
  const note = el("p", { class: "small", role: "status" });
  const filter = () => ({ relative: (choice.value || custom.value.trim()) + (latest.checked ? OF_LATEST : "") });

  let [asked, later, refusal] = [null, null, null];
  const preview = async () => {
    asked?.abort();
    asked = new AbortController();
    try {
      note.textContent = say("Now: {days}", { days: describeDays(await askForDays(cube, field, zone, filter(), asked.signal)) });
    } catch (error) {
      if (error.name === "AbortError") return;
      note.textContent = error.message.replace(/^where\.\S+: /, "");
      refusal = error.status === 400 ? note.textContent : null;
    }
  };
  const place = el("fieldset", {}, el("legend", { class: "unseen" }, say("Relative dates")), el("div", { class: "line" }, el("label", {}, say("Period"), " ", choice), custom), el("div", { class: "line" }, el("label", {}, latest, " ", say("Count from the last day with data"))), note);
  place.addEventListener("input", ({ target }) => {
    if (target === choice && choice.value) custom.value = choice.value;
    custom.hidden = choice.value !== "";
    refusal = null;
    clearTimeout(later);
    later = setTimeout(preview, target === custom ? PATIENCE_MS : 0);
  });
  const read = () => {
    if (refusal) throw new Error(say("Correct the period, or choose one from the list."));
    return filter();
  };
  return { place, read, preview };
};
