// The fields of a cube as a tree, and the places where a reader puts them: by click, by dragging and by keyboard.
import { entryOf } from "../model/entries.js";
import { derivationsOf } from "./derivations.js";
import { drawLabel, el, openMenu, rove } from "../dom.js";
import { isNumeric } from "../model/format.js";
import { describeFilter, describeOnly } from "../model/filter.js";
import { hasRanges, splitterOfCaptions } from "../model/fields.js";
import { PLACES, STYLES, move, put, remove, withFilter } from "../model/layout.js";
import { addSummary, findColumn, listSummaries, listValueLevels, nameColumn } from "../own/summaries.js";
import { filteredBy, isPlaced, putField, removeField } from "../tree/field.js";

const HINTS = { rows: "Drop or click a field", columns: "Drop a field here", values: "Drop or click a measure" };
const FEW_FIELDS = 40;

const kindOf = ({ type, role, part, formula }) => (role === "measure" ? (formula ? "formula" : "sum") : part || /^(date|time)/.test(type) ? "date" : isNumeric(type) ? "number" : "text");

export class FieldPanel {
  // `act.change(layout)` shows another layout, `act.filter(name)` edits a filter. `act.measure(name)` and `act.ranges(name)`
  // edit or add a field of the reader, and `act.deleteField(name)` deletes one. `act.model(name)` edits the model or a field of it.
  constructor(cube, tree, shelves, act) {
    Object.assign(this, { cube, tree, shelves, act });
    this.build();
    rove(this.tree, "summary, .pick, .how, .adders button");
    rove(this.shelves, "button");
    for (const place of PLACES) this.#acceptDrops(place);
  }

  // ---- the tree ----

  build() {
    const { dimensions, measures, fields } = this.cube;
    const search = el("input", { type: "search", placeholder: "Search fields", "aria-label": "Search fields", autocomplete: "off", oninput: () => this.#search(search.value) });
    const isOpen = [...fields.values()].filter(({ visible }) => visible).length <= FEW_FIELDS;
    const shown = measures.filter(({ visible, name }) => visible && !fields.get(name).isOwn);
    const folders = new Map();
    for (const measure of shown) folders.set(measure.folder ?? "", [...(folders.get(measure.folder ?? "") ?? []), measure.name]);
    const groups = [this.#group("Measures", [...folders].map(([folder, names]) => [folder, names]), true)];
    const singles = []; // dimensions with one level need no heading each
    for (const dimension of dimensions) {
      const hierarchies = dimension.hierarchies.filter(({ visible }) => visible);
      const lists = hierarchies.map(({ caption, levels, tree }) => [caption, [...(tree ? [tree] : []), ...levels.filter(({ visible, name }) => visible && !fields.get(name).isOwn).map(({ name }) => name)]]);
      const names = lists.flatMap(([, each]) => each);
      if (names.length === 1 && fields.get(names[0]).caption.toLowerCase() === dimension.caption.toLowerCase()) singles.push(names[0]);
      else if (names.length) groups.push(this.#group(dimension.caption, lists, isOpen, dimension.description));
    }
    if (singles.length) groups.splice(1, 0, this.#group("Dimensions", [["", singles]], true));
    this.nothing = el("p", { class: "small", hidden: true }, "No matching fields.");
    this.own = this.#group("My fields", [], true);
    groups[0].classList.add("measures");
    const adder = (text, act) => el("button", { type: "button", onclick: act }, text);
    const adders = el("div", { class: "adders" }, adder("New measure\u2026", () => this.act.measure()), [...fields.values()].some(hasRanges) && adder("New ranges\u2026", ({ currentTarget }) => this.#chooseNumber(currentTarget)));
    this.tree.replaceChildren(search, el("div", { class: "tree" }, ...groups.toSpliced(1, 0, this.own), this.nothing), adders);
    if (this.cube.may_edit_model) this.tree.append(el("div", { class: "adders" }, adder("Edit model\u2026", () => this.act.model())));
    search.addEventListener("keydown", (event) => {
      if (event.key !== "ArrowDown") return;
      event.preventDefault();
      this.tree.querySelector('[tabindex="0"]')?.focus();
    });
  }

  #group(caption, lists, isOpen, description = null) {
    const parts = lists.flatMap(([heading, names]) => {
      const isOnlyField = names.length === 1 && this.cube.fields.get(names[0]).caption === heading;
      const isNamed = heading && names.length > 0 && (lists.length > 1 ? !isOnlyField : heading !== caption && names.length > 1);
      return [isNamed && el("h3", {}, heading), el("ul", {}, names.map((name) => this.#field(name)))];
    });
    return el("details", { open: isOpen }, el("summary", { title: description }, caption), parts);
  }

  #field(name) {
    const field = this.cube.fields.get(name);
    const button = el("button", { type: "button", class: "pick", "aria-pressed": "false", "data-field": name, draggable: "true", title: field.description || null, onclick: () => this.#click(name) }, el("span", { class: `kind is-${kindOf(field)}`, "aria-hidden": "true" }), el("span", {}, field.short));
    button.addEventListener("dragstart", (event) => drag(event, name));
    const more = el("button", { type: "button", class: "how", "aria-label": `Where to put ${field.caption}`, "aria-haspopup": "menu", onclick: ({ currentTarget }) => this.#choose(currentTarget, name) }, "\u22ee");
    return el("li", { "data-text": `${field.caption} ${name} ${field.dimension ?? ""}`.toLowerCase() }, button, more);
  }

  #showOwn() {
    const own = [...this.cube.fields.values()].filter(({ isOwn, visible }) => isOwn && visible);
    const key = JSON.stringify(own.map(({ name, caption }) => [name, caption]));
    this.own.hidden = !own.length;
    if (key === this.own.dataset.names) return;
    this.own.dataset.names = key;
    this.own.replaceChildren(this.own.firstChild, el("ul", {}, own.map(({ name }) => this.#field(name))));
  }

  #chooseNumber(button) {
    const numbers = [...this.cube.fields.values()].filter((field) => field.visible && hasRanges(field));
    openMenu(button, "Group into ranges", numbers.map(({ caption, name }) => [caption, () => this.act.ranges(name)]));
  }

  // A field of the layout has a definition. Other fields of the reader are in the model.
  #mayEdit({ isOwn, definition }) {
    return isOwn && (definition || this.cube.may_edit_model);
  }

  // The choices that make a field of the reader from a field, or edit it.
  #ownChoices(name) {
    const field = this.cube.fields.hasPlain(name) && this.cube.fields.get(name);
    if (this.#mayEdit(field)) return [["Edit\u2026", () => this.act[field.role === "level" ? "ranges" : "measure"](name)]];
    const edit = field && this.cube.may_edit_model ? [["Edit field\u2026", () => this.act.model(field.grain ? field.date : name)]] : [];
    return field && hasRanges(field) ? [["Group into ranges\u2026", () => this.act.ranges(name)], ...edit] : edit;
  }

  // Returns the level with the values of the column behind a field, if the cube has one.
  #findLevel(name) {
    const level = findColumn(this.cube, name)?.level;
    return level ? this.cube.fields.get(level) : undefined;
  }

  // The choice that aggregates the column behind a field. The result takes the place of the value `replaced`.
  #summaryChoices(button, name, replaced = null) {
    return findColumn(this.cube, name) ? [["Summarize by\u2026", () => this.#chooseSummary(button, name, replaced)]] : [];
  }

  #chooseSummary(button, name, replaced = null) {
    const column = findColumn(this.cube, name);
    const choices = listSummaries(column).map(([kind, text]) => [text, () => this.act.change(addSummary(this.layout, this.cube.fields, column, kind, replaced))]);
    openMenu(button, "Summarize by", choices, { heading: nameColumn(column, this.cube.fields) });
  }

  // The choices that group and filter by the single values of a number or a date, which the tree does not list.
  #valueChoices(name) {
    const level = this.#findLevel(name);
    if (!level || level.visible) return [];
    const places = ["rows", "columns"].map((place) => [`Add ${level.caption} to ${place}`, () => this.act.change(put(this.layout, level.name, place))]);
    return [null, ...places, [`Filter by ${level.caption}\u2026`, () => this.act.filter(level.name)]];
  }

  #click(name) {
    const { fields } = this.cube;
    if (isPlaced(this.layout, name, fields)) this.act.change(removeField(this.layout, name, fields));
    else this.act.change(putField(this.layout, name, fields, fields.get(name).role === "measure" ? "values" : "rows"));
  }

  #search(text) {
    const words = text.toLowerCase().split(/\s+/).filter(Boolean);
    let found = 0;
    for (const group of this.tree.querySelectorAll("details")) {
      const items = [...group.querySelectorAll("li")];
      for (const item of items) item.hidden = !words.every((word) => item.dataset.text.includes(word));
      const some = items.filter((item) => !item.hidden).length;
      found += some;
      group.hidden = !some;
      group.dataset.open ??= String(group.open);
      group.open = words.length ? true : group.dataset.open === "true";
      if (!words.length) delete group.dataset.open;
      for (const heading of group.querySelectorAll("h3")) heading.hidden = ![...heading.nextElementSibling.children].some((item) => !item.hidden);
    }
    this.nothing.hidden = found > 0;
  }

  #choose(button, name) {
    const { role, caption } = this.cube.fields.get(name);
    const places = role === "measure" ? ["values"] : ["rows", "columns"];
    const choices = places.map((place) => [`Add to ${place}`, () => this.act.change(putField(this.layout, name, this.cube.fields, place))]);
    choices.push(...this.#summaryChoices(button, name), ["Filter\u2026", () => this.act.filter(name)], ...this.#ownChoices(name));
    if (this.#mayEdit(this.cube.fields.get(name))) choices.push(["Delete", () => this.act.deleteField(name)]);
    choices.push(...this.#valueChoices(name));
    if (isPlaced(this.layout, name, this.cube.fields)) choices.push(null, ["Remove", () => this.act.change(removeField(this.layout, name, this.cube.fields))]);
    openMenu(button, caption, choices);
  }

  // ---- the places ----

  update(layout) {
    const focus = this.shelves.contains(document.activeElement) ? document.activeElement.closest("[data-chip]")?.dataset.chip : null;
    this.layout = layout;
    this.#showOwn();
    for (const button of this.tree.querySelectorAll("[data-field]")) button.setAttribute("aria-pressed", isPlaced(layout, button.dataset.field, this.cube.fields));
    for (const place of PLACES) {
      const names = place === "filters" ? [...Object.keys(layout.where), ...Object.keys(layout.having)] : layout[place];
      const list = this.#list(place);
      const chips = names.map((name, at) => this.#chip(place, name, at, names.length));
      if (place === "filters" && layout.only.length) chips.push(this.#chipOfCells());
      if (place === "filters") chips.push(el("li", {}, el("button", { type: "button", "aria-haspopup": "menu", onclick: ({ currentTarget }) => this.#chooseFilter(currentTarget) }, "Add a filter")));
      list.replaceChildren(...(chips.length ? chips : [el("li", { class: "hint" }, HINTS[place])]));
    }
    if (focus) (this.shelves.querySelector(`[data-chip="${CSS.escape(focus)}"] button`) ?? this.shelves.querySelector("button"))?.focus();
  }

  #chooseFilter(button) {
    const values = listValueLevels(this.cube);
    const fields = [...this.cube.fields.values()].filter(({ visible, name }) => (visible || values.includes(name)) && !Object.hasOwn(this.layout.where, name) && !Object.hasOwn(this.layout.having, name));
    const choices = (role) => fields.filter((field) => field.role === role).map(({ caption, name }) => [caption, () => this.act.filter(name)]);
    openMenu(button, "Filter by", [...choices("tree"), ...choices("level"), null, ...choices("measure")]);
  }

  #list(place) {
    return this.shelves.querySelector(`[data-place="${place}"] ul`);
  }

  #chip(place, name, at, count) {
    const field = this.cube.fields.get(name) ?? { caption: name, role: "level", type: "" };
    const isFilter = place === "filters";
    const takeAway = () => this.act.change(isFilter ? withFilter(this.layout, name, undefined, field.role === "measure" ? "having" : "where") : remove(this.layout, name));
    const text = isFilter ? `${field.caption}: ${describeFilter(entryOf(this.layout.where, name) ?? this.layout.having[name], field)}` : field.caption;
    const pieces = splitterOfCaptions(this.cube.fields)(field.caption);
    pieces.at(-1).text += text.slice(field.caption.length);
    const button = el("button", { type: "button", class: "name", "aria-haspopup": isFilter ? "dialog" : "menu", title: text, onclick: ({ currentTarget }) => (isFilter ? this.act.filter(name) : this.#change(currentTarget, place, name, at, count)) }, drawLabel(pieces));
    const close = el("button", { type: "button", class: "close", "aria-label": `Remove ${field.caption} from ${place}`, onclick: takeAway }, "\u00d7");
    const chip = el("li", { class: `chip in-${place}`, "data-chip": `${place}/${name}`, draggable: isFilter ? null : "true" }, button, close);
    chip.addEventListener("dragstart", (event) => drag(event, name));
    chip.addEventListener("keydown", (event) => {
      const by = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
      if (event.key === "Delete") takeAway();
      else if (by && event.altKey && !isFilter) this.act.change(move(this.layout, place, name, by));
      else return;
      event.preventDefault();
    });
    return chip;
  }

  // The cells that a follow-up has kept. They have no dialog.
  #chipOfCells() {
    const text = `Only ${describeOnly(this.layout.only, this.cube.fields)}`;
    const close = el("button", { type: "button", class: "close", "aria-label": `Remove the filter \u201c${text}\u201d`, onclick: () => this.act.change({ ...this.layout, only: [] }) }, "\u00d7");
    return el("li", { class: "chip in-filters", "data-chip": "filters/" }, el("span", { class: "name", title: text }, text), close);
  }

  #change(button, place, name, at, count) {
    const { role, caption } = this.cube.fields.get(name) ?? { role: "level", caption: name };
    const change = (layout) => () => this.act.change(layout);
    const choices = role === "measure" ? this.#summaryChoices(button, name, name) : [];
    if (at > 0) choices.push(["Move left", change(move(this.layout, place, name, -1))]);
    if (at < count - 1) choices.push(["Move right", change(move(this.layout, place, name, 1))]);
    if (role === "level") {
      const other = place === "rows" ? "columns" : "rows";
      const isAll = this.layout.all.includes(name);
      const all = isAll ? this.layout.all.filter((each) => each !== name) : [...this.layout.all, name];
      const { definition, measured, elements } = this.cube.fields.get(name) ?? {};
      if (!definition && !measured && !elements) choices.push([isAll ? "Hide items with no data" : "Show items with no data", change({ ...this.layout, all })]);
      choices.push([`Move to ${other}`, change(put(this.layout, name, other))], ["Filter\u2026", () => this.act.filter(filteredBy(name, this.layout, this.cube.fields))]);
    }
    if (place === "rows" && at < count - 1) choices.push(["Collapse all groups", change({ ...this.layout, depth: at + 1, toggled: [] })]);
    if (place === "rows" && (this.layout.depth !== null || this.layout.toggled.length)) choices.push(["Expand all groups", change({ ...this.layout, depth: null, toggled: [] })]);
    if (role === "measure") {
      const { values } = this.layout;
      for (const [text, derived] of derivationsOf(name, this.layout, this.cube)) {
        choices.push([text, () => this.act.change(put(this.layout, derived, "values", values[at + 1] ?? null))]);
      }
      const { [name]: style, ...others } = this.layout.styles;
      const styles = Object.entries(STYLES).map(([kind, text]) => [`${kind === style ? "Hide" : "Show"} ${text}`, change({ ...this.layout, styles: kind === style ? others : { ...others, [name]: kind } })]);
      if (isNumeric(this.cube.fields.get(name).type)) choices.push(null, ...styles, null);
      if (this.cube.fields.hasPlain(name)) choices.push(["Filter\u2026", () => this.act.filter(name)]);
    }
    choices.push(...this.#ownChoices(name));
    openMenu(button, caption, [...choices, ...(choices.at(-1) ? [null] : []), ["Remove", change(remove(this.layout, name))]]);
  }

  #acceptDrops(place) {
    const shelf = this.shelves.querySelector(`[data-place="${place}"]`);
    const fits = (name) => {
      const role = this.cube.fields.get(name)?.role;
      return place === "values" ? role === "measure" : role === "level" || role === "tree";
    };
    // Any other field stands for its column: a level is summarized, and a measure groups or filters by its single values.
    const accepts = (name) => fits(name) || (name !== null && (place === "values" ? findColumn(this.cube, name) : this.#findLevel(name)));
    shelf.addEventListener("dragover", (event) => {
      if (!accepts(dragged)) return;
      event.preventDefault();
      shelf.classList.add("over");
    });
    shelf.addEventListener("dragleave", ({ relatedTarget }) => shelf.contains(relatedTarget) || shelf.classList.remove("over"));
    shelf.addEventListener("drop", (event) => {
      event.preventDefault();
      shelf.classList.remove("over");
      if (place === "values" && !fits(dragged)) return this.#chooseSummary(shelf, dragged);
      const name = fits(dragged) ? dragged : this.#findLevel(dragged).name;
      if (place === "filters") return this.act.filter(name);
      const chips = [...shelf.querySelectorAll("[data-chip]")];
      const next = chips.find((chip) => {
        const box = chip.getBoundingClientRect();
        return event.clientY < box.bottom && event.clientX < box.left + box.width / 2;
      });
      this.act.change(putField(this.layout, name, this.cube.fields, place, next?.dataset.chip.slice(place.length + 1) ?? null));
    });
  }
}

let dragged = null; // browsers tell the content of a drag only when it ends
const drag = (event, name) => {
  dragged = name;
  event.dataTransfer.setData("text/plain", name);
  event.dataTransfer.effectAllowed = "move";
};

