// The control for a period: its date, its range, its grain and its comparison. `period.js` describes its state.
import { el } from "../dom.js";
import { captionOfDate } from "../model/fields.js";
import { writeDays } from "../model/format.js";
import { loadScript } from "../on_demand.js";
import { COMPARISONS, OF_LATEST, PRESETS, dateOf, grainsOf, listDates, nameOfRange } from "./period.js";
import { say } from "../model/language.js";

const [CUSTOM, OWN] = ["custom", "own"];
const fill = (select, options, value) => {
  select.replaceChildren(...options.map(([each, text]) => new Option(text, each)));
  select.value = value ?? "";
  select.classList.toggle("chosen", Boolean(value));
};

export class PeriodControl {
  // `change(period)` gets the next state; the control shows it after `update`. `cube` needs its `fields`. `withoutGrain` names
  // the choice of no grain, and `hasGrain: false` hides the grains. A cube without dates has a hidden control.
  // On a phone it folds into one button, unless `hasFold: false` leaves that to the page.
  constructor(cube, change, { hasGrain = true, hasFold = true, withoutGrain = "No time grain" } = {}) {
    Object.assign(this, { cube, hasGrain, withoutGrain, period: {} });
    this.set = (part) => change(Object.fromEntries(Object.entries({ ...this.period, ...part }).filter(([, value]) => value)));
    const select = (label, choose) => el("select", { "aria-label": label, title: label, onchange: ({ target }) => choose(target.value) });
    this.date = select(say("Date"), (date) => this.#chooseDate(date));
    this.range = select(say("Period"), (range) => this.#chooseRange(range));
    this.grain = select("Time grain", (grain) => this.set({ grain }));
    this.compare = select(say("Compare with"), (compare) => this.set({ compare }));
    this.latest = el("input", { type: "checkbox", onchange: () => this.#chooseRange(this.#words) });
    this.anchor = el("label", { title: say("Count the period from the last day with data instead of today") }, this.latest, ` ${say("As of latest data")}`);
    this.fold = el("button", { type: "button", class: "only-small fold", "aria-expanded": false, onclick: () => this.fold.setAttribute("aria-expanded", this.fold.ariaExpanded !== "true") });
    this.element = el("div", { class: "period", role: "group", "aria-label": say("Time"), "data-testid": "period" }, hasFold && this.fold, this.date, this.range, this.grain, this.compare, this.anchor);
    this.update({});
  }

  // Shows a state. `zone` is the time zone in which the dialog for other periods counts days.
  update(period, { zone = null } = {}) {
    const date = dateOf(this.cube, period) ?? this.cube.dates[0];
    Object.assign(this, { period: period ?? {}, zone });
    const dates = listDates(this.cube).map((each) => [each.name, captionOfDate(each, this.cube.fields)]);
    const choices = this.cube.dates.length ? dates : [["", say("No date")], ...dates];
    fill(this.date, choices, date?.name);
    this.element.hidden = !dates.length;
    this.date.hidden = choices.length < 2;
    for (const part of [this.range, this.compare, this.anchor]) part.hidden = !date;
    this.grain.hidden = !date || !this.hasGrain;
    this.fold.textContent = say("No date");
    if (!date) return;
    const { range, grain, compare } = this.period;
    const presets = PRESETS[date.unit];
    const own = range && !presets.includes(this.#words) ? [[OWN, this.#words ? nameOfRange(this.#words) : writeDays(range)]] : [];
    fill(this.range, [["", say("All time")], ...presets.map((words) => [words, nameOfRange(words)]), ...own, [CUSTOM, say("Custom\u2026")]], own.length ? OWN : this.#words);
    fill(this.grain, [["", this.withoutGrain], ...grainsOf(date).map((each) => [each, `By ${each}`])], grain);
    fill(this.compare, [["", say("No comparison")], ...Object.entries(COMPARISONS).map(([kind, name]) => [kind, say(`vs. ${name}`)])], compare);
    this.fold.textContent = [this.range, ...(compare ? [this.compare] : [])].map(({ selectedOptions }) => selectedOptions[0].text).join(" ");
    this.date.classList.remove("chosen");
    this.anchor.hidden = !this.#words;
    if (this.#words) this.latest.checked = range.endsWith(OF_LATEST);
  }

  // The relative range without the day that it is counted from; empty for other ranges.
  get #words() {
    return typeof this.period.range === "string" ? this.period.range.replace(OF_LATEST, "") : "";
  }

  // A date of months has no weeks, so what it lacks is dropped.
  #chooseDate(name) {
    if (!name) return this.set({ date: null, range: null, grain: null, compare: null });
    const [before, date] = [dateOf(this.cube, this.period), dateOf(this.cube, { date: name })];
    const isLacking = PRESETS[before?.unit ?? "day"].includes(this.#words) && !PRESETS[date.unit].includes(this.#words);
    this.set({ date: name, ...(isLacking ? { range: null } : {}), ...(grainsOf(date).includes(this.period.grain) ? {} : { grain: null }) });
  }

  async #chooseRange(words) {
    if (words === OWN) return;
    if (words !== CUSTOM) return this.set({ range: words && words + (this.latest.checked ? OF_LATEST : "") });
    this.update(this.period, { zone: this.zone }); // the dialog may be cancelled
    const { editPeriod } = await loadScript("pivot/period/dialog.js");
    editPeriod(this.cube, this.period, this.zone, (range) => this.set({ range }));
  }
}
