// The top members of a level as bars. A click on one filters the rest of the page, so the list itself ignores its level's filter.
import { drawLabel, el } from "../pivot/dom.js";
import { entryOf } from "../pivot/model/entries.js";
import { addsUp, splitterOfCaptions } from "../pivot/model/fields.js";
import { membersOf } from "../pivot/model/filter.js";
import { writerOf, writerOfColumn } from "../pivot/model/format.js";
import { makeSplitter } from "../pivot/model/labels.js";
import { describeEmpty } from "../pivot/query/answer.js";
import { sharedBy } from "../pivot/query/scope.js";

const TOP = 7;
const SHARE = new Intl.NumberFormat(undefined, { style: "percent", maximumFractionDigits: 0 });

const chosenIn = (filter) => {
  const { members, isExcluded } = filter === undefined ? { members: [] } : membersOf(filter);
  return isExcluded ? [] : members;
};

const drawDifference = (difference, measure) => {
  const number = writerOf({ ...measure, isDifference: true })(difference);
  const text = !number || difference < 0 ? number : `${difference > 0 ? "+" : "\u00b1"}${number}`;
  return el("span", { class: Number(difference) ? "share difference changed" : "share difference", title: "Difference from master" }, text);
};

export class Ranking {
  // `filter(member)` gets the member that the reader has clicked.
  constructor(cube, level, filter) {
    Object.assign(this, { cube, filter, field: cube.fields.get(level) });
    this.link = el("a", { title: `Open ${this.field.caption} in the pivot table` }, drawLabel(splitterOfCaptions(cube.fields)(this.field.caption)));
    this.list = el("ul", { class: "bars" });
    this.note = el("p", { class: "small" });
    this.by = el("span", { class: "small" });
    this.more = el("a", { class: "small", hidden: true, "aria-label": `Show all of ${this.field.caption}` }, "Show all");
    this.element = el("section", { class: "tile ranking", "aria-label": this.field.caption }, el("header", {}, el("h3", {}, this.link, this.by), this.more), this.list, this.note);
  }

  // Returns the query for the first value of a layout. One more row tells that there are more.
  queryFor(layout) {
    const { [this.field.name]: _, ...where } = layout.where;
    const [measure] = layout.values;
    const totals = addsUp(this.cube.fields.get(measure), this.field, this.cube.fields) ? { totals: "grand" } : {};
    return { measures: [measure], levels: [this.field.name], order: [{ by: measure, descending: true }], limit: TOP + 1, ...totals, ...sharedBy({ ...layout, where }, this.cube) };
  }

  // Returns the query for the selected members, which may be outside the top; null if there are none.
  queryOfChosen(layout) {
    const chosen = chosenIn(entryOf(layout.where, this.field.name));
    if (!chosen.length) return null;
    const { totals: _, ...query } = this.queryFor(layout);
    return { ...query, ...sharedBy(layout, this.cube), limit: chosen.length };
  }

  // Returns the layout that has the members of some answers, for their comparison with master.
  layoutOfShown(layout, answers) {
    const members = answers.flatMap((answer) => answer?.rows?.filter((_, at) => !answer.grouping?.[at]).map(([member]) => member) ?? []);
    return { ...layout, rows: [this.field.name], where: { ...layout.where, [this.field.name]: [...new Set([...members, ...chosenIn(entryOf(layout.where, this.field.name))])] } };
  }

  // Shows an answer or an error, and below the top those selected members that it lacks. `usual` is the measure of the other lists.
  // A scenario has the `differences` of its members from master, which take the place of their shares.
  show(answer, layout, ofChosen, usual, differences = null) {
    const focused = [...this.list.querySelectorAll("button")].find((each) => each === document.activeElement)?.value;
    const measure = this.cube.fields.get(layout.values[0]);
    const rows = answer.rows?.filter((_, at) => !answer.grouping?.[at]) ?? [];
    const whole = Number(answer.rows?.find((_, at) => answer.grouping?.[at])?.[1]);
    const chosen = chosenIn(entryOf(layout.where, this.field.name));
    const top = rows.slice(0, TOP);
    const found = [...top, ...(ofChosen?.rows ?? []), ...(ofChosen?.rows ? chosen.map((member) => [member, null]) : [])];
    const shown = found.filter(([member], at) => at < top.length || found.findIndex(([other]) => String(other) === String(member) && (other === null) === (member === null)) === at);
    const values = shown.map(([, value]) => Number(value));
    const [least, most] = [Math.min(0, ...values), Math.max(0, ...values)];
    // With losses among the members, shares would not add up to the whole.
    const hasShares = addsUp(measure, this.field, this.cube.fields) && whole > 0 && least === 0 && values.reduce((sum, value) => sum + value, 0) <= whole * (1 + 1e-9);
    const [name, write] = [writerOf(this.field), writerOfColumn(measure, () => values)];
    const split = makeSplitter(shown.map(([member]) => name(member)));
    this.list.replaceChildren(...shown.map(([member, value], at) => {
      const bar = el("span", { class: values[at] < 0 ? "bar loss" : "bar" });
      Object.assign(bar.style, { left: `${(100 * (Math.min(0, values[at]) - least)) / (most - least || 1)}%`, width: `${(100 * Math.abs(values[at])) / (most - least || 1)}%` });
      const label = el("span", { class: member === null ? "member missing" : "member" }, bar, el("span", {}, drawLabel(split(name(member) || "(empty)"))));
      const share = differences ? drawDifference(differences.get(member), measure) : hasShares && el("span", { class: "share" }, values[at] > 0 && values[at] < whole * 0.005 ? `<${SHARE.format(0.01)}` : SHARE.format(values[at] / whole));
      const attributes = { type: "button", value: JSON.stringify(member), title: name(member), "aria-pressed": chosen.includes(member), onclick: () => this.filter(member) };
      return el("li", {}, el("button", attributes, label, " ", el("span", { class: "value" }, write(value) || "\u2013"), " ", share));
    }));
    this.list.classList.toggle("has-choice", chosen.length > 0);
    this.by.textContent = measure.name === usual ? "" : ` by ${measure.caption}`;
    this.note.textContent = answer.message ?? (rows.length ? "" : Object.keys(layout.where).length || layout.period ? "No rows match the filters." : describeEmpty(this.field));
    this.more.hidden = rows.length <= TOP;
    [...this.list.querySelectorAll("button")].find(({ value }) => value === focused)?.focus();
  }

  linkTo(address) {
    this.link.href = address;
    this.more.href = address;
  }
}

// Returns a filter with a member added or removed; undefined if none is left.
export const toggleMember = (filter, member) => {
  const chosen = chosenIn(filter);
  const next = chosen.includes(member) ? chosen.filter((each) => each !== member) : [...chosen, member];
  return next.length ? next : undefined;
};
