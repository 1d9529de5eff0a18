// The part of the filter dialog that chooses a relative period, such as the last 7 days. The node reads the words.
import { el } from "../dom.js";
import { describeDays } from "../model/filter.js";

const OF_LATEST = " as of latest data";
const PATIENCE_MS = 250; // until typed words are sent to the node
const YEARS = ["this year", "last year", "last 3 years"];
const QUARTERS = ["this quarter", "last quarter", "last 4 quarters", "year to date", ...YEARS];
const MONTHS = ["this month", "last month", "last 3 months", "last 12 complete months", ...QUARTERS];
const WEEKS = ["this week", "last complete week", "last 4 weeks"];
const DAYS = ["today", "yesterday", "last 7 days", "last 30 days", ...WEEKS, "month to date", ...MONTHS];
const COMMON = { day: DAYS, week: WEEKS, month: MONTHS, quarter: QUARTERS, year: YEARS }; // by the finest unit of a level

// Returns {place, read, preview}. `daysOf(filter, signal)` asks the node for the days of a filter.
export const periodOf = (before, field, daysOf) => {
  const written = typeof before?.relative === "string" ? before.relative : field.unit === "day" ? "last 7 days" : COMMON[field.unit][0];
  const words = written.endsWith(OF_LATEST) ? written.slice(0, -OF_LATEST.length) : written;
  const common = COMMON[field.unit];
  const choice = el("select", {}, ...common.map((each) => new Option(each[0].toUpperCase() + each.slice(1), each)), new Option("Custom\u2026", ""));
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
      note.textContent = `Now: ${describeDays(await daysOf(filter(), asked.signal))}`;
    } catch (error) {
      if (error.name === "AbortError") return;
      note.textContent = error.message.replace(/^where\.\S+: /, "");
      refusal = error.status === 400 ? note.textContent : null;
    }
  };
  const place = el("fieldset", {}, el("legend", { class: "unseen" }, "Relative dates"), el("div", { class: "line" }, el("label", {}, "Period ", choice), custom), el("div", { class: "line" }, el("label", {}, latest, " Count from the last day with data")), note);
  place.addEventListener("input", ({ target }) => {
    if (target === choice && choice.value) custom.value = choice.value;
    custom.hidden = choice.value !== "";
    refusal = null;
    clearTimeout(later);
    later = setTimeout(preview, target === custom ? PATIENCE_MS : 0);
  });
  const read = () => {
    if (refusal) throw new Error("Correct the period, or choose one from the list.");
    return filter();
  };
  return { place, read, preview };
};
