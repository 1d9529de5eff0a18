// Shows an amount by currency on the card of its key figure, where it has no total.
import { el } from "../pivot/dom.js";
import { writerOf } from "../pivot/model/format.js";
import { sharedBy } from "../pivot/query/scope.js";

const SHOWN_MAX = 6; // more would make the card higher than the others

export class AmountsByCurrency {
  // `filter(level, member)` gets the currency that the reader has clicked.
  constructor(cube, measure, filter) {
    this.cube = cube;
    this.measure = measure;
    this.filter = filter;
    this.level = cube.currencies[measure];
    this.list = el("ul");
    this.link = el("a", { hidden: true }, "Show all");
    const note = el("p", { class: "small" }, "Click a currency to see its trend. ", this.link);
    this.element = el("div", { class: "currencies", "data-testid": "currencies", hidden: true }, this.list, note);
  }

  // Returns the query for the filters and the period of a layout. One more row tells that there are more.
  queryFor(layout) {
    return { measures: [this.measure], levels: [this.level], limit: SHOWN_MAX + 1, ...sharedBy(layout, this.cube) };
  }

  // Shows the rows of a result in the place of a key figure, unless that has a `total`.
  show({ rows = [] }, total) {
    const [name, write] = [this.level, this.measure].map((field) => writerOf(this.cube.fields.get(field)));
    const lines = rows.slice(0, SHOWN_MAX).filter(([, amount]) => amount !== null);
    const drawLine = ([currency, amount]) => el("li", {}, el("button", { type: "button", onclick: () => this.filter(this.level, currency) }, el("span", {}, name(currency) || "(empty)"), " ", el("b", {}, write(amount))));
    this.list.replaceChildren(...lines.map(drawLine));
    this.link.hidden = rows.length <= SHOWN_MAX;
    this.element.hidden = total !== null || !lines.length;
  }
}
