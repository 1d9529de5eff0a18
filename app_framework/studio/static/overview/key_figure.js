// Shows a key figure: its number, its change, and its trend.
import { el } from "../pivot/dom.js";
import { subtract, writerOf } from "../pivot/model/format.js";
import { drawTrend } from "./trend.js";

const TENTHS = { minimumFractionDigits: 1, maximumFractionDigits: 1, signDisplay: "exceptZero" };
const [PERCENT, POINTS] = [{ ...TENTHS, style: "percent" }, TENTHS].map((options) => new Intl.NumberFormat(undefined, options));

// A percentage changes by points. From -100 to 50 is +150%, and from 0 only the difference can be told.
const describeChange = ({ now, before, name, earlierName, reason, note }, field) => {
  if (reason) return [el("span", {}, reason)];
  const write = writerOf(field);
  if (now === null || before === null) return [el("span", {}, `No data for ${now === null ? name ?? "this period" : earlierName}`)];
  const difference = subtract(now, before);
  const sign = Math.sign(difference);
  const text = field.format?.includes("%") ? `${POINTS.format(difference * 100)} pp` : Number(before) ? PERCENT.format(difference / Math.abs(before)) : `${sign > 0 ? "+" : ""}${write(difference)}`;
  const chip = el("strong", { class: ["down", "flat", "up"][sign + 1] }, sign ? text : "No change");
  // The number above covers all time if the change is that of its last period, so the change needs its own two values.
  const compared = name ? [el("span", {}, `${name} vs. ${earlierName}`), " ", el("span", { class: "compared" }, `${write(now)} vs. ${write(before)}`)] : [el("span", { title: `In ${earlierName}` }, `vs. ${write(before)}`)];
  return [chip, " ", ...compared, ...(note ? [" ", el("span", { class: "caveat" }, note)] : [])];
};

export class KeyFigure {
  constructor() {
    this.number = el("p", { class: "figure-number", "data-testid": "number" }, "\u00a0");
    this.change = el("p", { class: "figure-change" });
    this.trend = el("div", { class: "trend", role: "img", hidden: true });
    this.element = el("div", { class: "figure" }, this.number, this.change, this.trend);
  }

  // Shows a figure of `planFigures`.
  show(figure) {
    const { field, total, change, periods } = figure;
    this.number.textContent = writerOf(field)(total) || "\u2013";
    this.number.style.setProperty("--letters", Math.max(8, this.number.textContent.length));
    this.change.replaceChildren(...(change ? describeChange(change, field) : []));
    this.trend.hidden = periods.length < 2;
    if (this.trend.hidden) return;
    this.trend.setAttribute("aria-label", `${field.caption} from ${periods[0].name} to ${periods.at(-1).name}`);
    this.trend.replaceChildren(drawTrend(figure));
  }

  clear() {
    this.number.textContent = "\u2013";
    this.change.replaceChildren();
    this.trend.hidden = true;
  }
}
