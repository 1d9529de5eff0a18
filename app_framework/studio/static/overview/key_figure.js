// Shows a key figure: its number, its change, and its trend.
import { el } from "../pivot/dom.js";
import { findPointsPerUnit, subtract, writerOf } from "../pivot/model/format.js";
import { drawTrend } from "./trend.js";
import { cacheByLocale, locale, say } from "../pivot/model/language.js";

const TENTHS = { minimumFractionDigits: 1, maximumFractionDigits: 1, signDisplay: "exceptZero" };
const [PERCENT, POINTS, FACTOR] = [{ ...TENTHS, style: "percent" }, TENTHS, { maximumSignificantDigits: 3 }].map((options) => cacheByLocale(() => new Intl.NumberFormat(locale, options)));
const PERCENT_MAX = 10; // nobody can picture +45,000%

// From -100 to 50 is +150%. From 0, or from a small number to a large one of the other sign, only the difference can be told.
const writeChange = (difference, before, write) => {
  const share = difference / Math.abs(before);
  if (Math.abs(share) <= PERCENT_MAX) return PERCENT().format(share);
  const factor = 1 + difference / before;
  return Number(before) && factor > 0 ? `\u00d7${FACTOR().format(factor)}` : `${difference > 0 ? "+" : ""}${write(difference)}`;
};

// A percentage changes by points.
const describeChange = ({ now, before, name, earlierName, reason, note }, field) => {
  if (reason) return [el("span", {}, reason)];
  const write = writerOf(field);
  // Without a `name`, the periods are words, which belong to the text.
  const lacking = now === null ? name ?? "this period" : earlierName;
  if (now === null || before === null) return [el("span", {}, name ? say("No data for {period}", { period: lacking }) : say(`No data for ${lacking}`))];
  const difference = subtract(now, before);
  // Sums of floats differ in their last digits.
  const sign = write(now) === write(before) && Math.abs(difference) < Math.abs(before) * 1e-12 ? 0 : Math.sign(difference);
  const points = findPointsPerUnit(field);
  const text = points ? `${POINTS().format(difference * points)} ${say("pp")}` : writeChange(difference, before, write);
  const chip = el("strong", { class: `${["down", "flat", "up"][sign + 1]} ${["worse", "", "better"][(field.better === "lower" ? -sign : sign) + 1]}`.trim() }, sign ? text : say("No change"));
  const compared = name ? el("span", {}, say("vs. {value} ({period})", { value: write(before), period: earlierName })) : el("span", { title: say(`In ${earlierName}`) }, say("vs. {value}", { value: write(before) }));
  return [chip, " ", compared, ...(note ? [" ", el("span", { class: "caveat" }, note)] : [])];
};

// The last period of all time is a figure of its own, so that nobody takes its change for that of the total.
const describeLatest = (latest, field) => {
  const change = describeChange(latest, field);
  if (latest.now === null) return change;
  return [el("span", { class: "latest-value" }, `${latest.name}: `, el("b", {}, writerOf(field)(latest.now))), " ", ...change];
};

export class KeyFigure {
  // `explain(field, change)` gets the change whose reasons the reader wants.
  constructor(explain = null) {
    this.explain = explain;
    this.number = el("p", { class: "figure-number", "data-testid": "number" }, "\u00a0");
    this.change = el("p", { class: "figure-change", "data-testid": "change" });
    this.master = el("p", { class: "figure-change", "data-testid": "versus-master" });
    this.trend = el("div", { class: "trend", role: "img", hidden: true });
    this.latest = el("p", { class: "figure-change figure-latest", "data-testid": "latest" });
    this.element = el("div", { class: "figure" }, this.number, this.change, this.master, this.trend, this.latest);
  }

  // Shows a figure of `planFigures`. That of a scenario also has its change `versusMaster`.
  show(figure) {
    const { field, total, change, latest, periods, end } = figure;
    const offer = (shown) => (this.explain && figure.hasReasons && !shown.reason && shown.now !== null && shown.before !== null ? [" ", el("button", { type: "button", class: "why", "aria-haspopup": "dialog", "aria-label": `Why did ${field.caption} change?`, onclick: () => this.explain(field, shown) }, "Why?")] : []);
    this.number.textContent = writerOf(field)(total) || "\u2013";
    this.number.style.setProperty("--letters", Math.max(8, this.number.textContent.length));
    this.change.replaceChildren(...(change ? describeChange(change, field) : latest ? [say("Overall")] : []), ...(end ? [" ", el("span", { class: "caveat" }, end)] : []), ...(change ? offer(change) : []));
    this.latest.replaceChildren(...(latest ? [...describeLatest(latest, field), ...offer(latest)] : []));
    this.master.replaceChildren(...(figure.versusMaster ? describeChange(figure.versusMaster, field) : []));
    this.trend.hidden = periods.length < 2;
    if (this.trend.hidden) return;
    this.trend.setAttribute("aria-label", say("{field} from {first} to {last}", { field: field.caption, first: periods[0].name, last: periods.at(-1).name }));
    this.trend.replaceChildren(drawTrend(figure));
  }

  clear() {
    this.number.textContent = "\u2013";
    this.change.replaceChildren();
    this.master.replaceChildren();
    this.latest.replaceChildren();
    this.trend.hidden = true;
  }
}
