// The filters that all parts of an overview or a dashboard share.
import { drawLabel, el, openMenu } from "../pivot/dom.js";
import { splitterOfCaptions } from "../pivot/model/fields.js";
import { describeFilter } from "../pivot/model/filter.js";
import { EMPTY, withFilter } from "../pivot/model/layout.js";
import { say } from "../pivot/model/language.js";
import { loadScript } from "../pivot/on_demand.js";

export class FilterBar {
  // `listCubes()` returns the cubes whose levels can filter, and `change(where)` gets the next filters.
  constructor(list, listCubes, change) {
    Object.assign(this, { list, listCubes, change, where: {} });
    this.add = el("li", {}, el("button", { type: "button", class: "add-filter", "aria-haspopup": "menu", onclick: ({ currentTarget }) => this.#choose(currentTarget) }, say("Add a filter")));
    this.clear = el("li", {}, el("button", { type: "button", class: "plain", onclick: () => change({}) }, say("Clear all")));
    list.append(this.add, this.clear);
  }

  set(level, filter) {
    this.change(withFilter({ ...EMPTY, where: this.where }, level, filter).where);
  }

  async update(where, branch = null) {
    this.where = where;
    this.branch = branch; // whose members are offered
    this.clear.hidden = Object.keys(where).length < 2;
    const cubes = await this.listCubes();
    if (where !== this.where) return;
    for (const chip of this.list.querySelectorAll(".chip")) chip.remove();
    this.add.before(...Object.entries(where).map(([level, filter]) => {
      const cube = cubes.find(({ fields }) => fields.has(level));
      const field = cube?.fields.get(level) ?? { caption: level, type: "" };
      const pieces = splitterOfCaptions(cube?.fields ?? new Map())(field.caption);
      const members = `: ${describeFilter(filter, field)}`;
      pieces.at(-1).text += members;
      const name = el("button", { type: "button", class: "name", title: field.caption + members, onclick: () => cube && this.#edit(cube, level) }, drawLabel(pieces));
      return el("li", { class: "chip" }, name, el("button", { type: "button", class: "close", "aria-label": say("Remove the filter by {field}", { field: field.caption }), onclick: () => this.set(level, undefined) }, "\u00d7"));
    }));
  }

  async #choose(button) {
    const choices = new Map();
    for (const cube of await this.listCubes()) {
      for (const { name, caption, role, visible } of cube.fields.values()) if (role === "level" && visible && !choices.has(name)) choices.set(name, [caption, () => this.#edit(cube, name)]);
    }
    openMenu(button, say("Filter by"), [...choices.values()]);
  }

  async #edit(cube, level) {
    const { editFilter } = await loadScript("pivot/panel/filter_dialog.js");
    const where = Object.fromEntries(Object.entries(this.where).filter(([name]) => cube.fields.has(name)));
    editFilter(cube, { ...EMPTY, where, branch: this.branch }, level, (filter) => this.set(level, filter));
  }
}
