// Several named views on one page, with filters that they share. The address holds the views and the filters:
//
//   #show=flights/Delays,flights/By+month&where={"month":[1,2]}
import { addressOfPath, request } from "../request.js";
import { answerOf, describeLeftOut, describeMissing } from "./query/answer.js";
import { drawChart } from "../charts/chart.js";
import { copyText, el, one, openMenu } from "./dom.js";
import { fieldsOf } from "./panel/fields.js";
import { describeFilter } from "./model/filter.js";
import { editFilter } from "./panel/filter_dialog.js";
import { Follower } from "./query/follow.js";
import { CHARTS, fromHash, toHash, withFilter } from "./model/layout.js";
import { converted } from "./model/perspective.js";
import { Table } from "./table/table.js";
import { listViews } from "./views/views.js";

const VIEWS_MAX = 12;

const board = JSON.parse(document.querySelector("[data-board]").dataset.board);
const cubes = new Map();
const cubeOf = async (name) => {
  if (!cubes.has(name)) {
    const answer = await request(`/studio/cubes/${encodeURIComponent(name)}?format=json`);
    const cube = await answer.json();
    if (!answer.ok) throw new Error(cube.detail);
    cubes.set(name, { ...cube, fields: fieldsOf(cube) });
  }
  return cubes.get(name);
};

const keyOf = ({ cube, name }) => `${encodeURIComponent(cube)}/${encodeURIComponent(name)}`;
const listed = listViews(board, board.cubes);
let views = [];
let chosen = []; // keys of views
let where = {};
const cards = new Map();

class Card {
  constructor(view) {
    this.view = view;
    this.link = el("a", {}, view.name);
    this.note = el("p", { class: "small", role: "status" });
    this.filters = el("ul", { class: "chips", "aria-label": "Filters of this view" });
    this.chart = el("div", { class: "chart", hidden: true });
    this.sheet = el("div", { class: "sheet" });
    const close = el("button", { type: "button", class: "close", "aria-label": `Remove ${view.name}`, onclick: () => show(chosen.filter((key) => key !== keyOf(view)), where) }, "\u00d7");
    this.place = el("article", { class: "card", "aria-label": view.name }, el("header", {}, el("h2", {}, this.link), close), this.filters, this.note, el("div", { class: "stage" }, this.chart, this.sheet));
    const open = () => location.assign(this.link.href);
    this.table = new Table(this.sheet, { sort: open, toggle: open, more: open, cell: open, member: open });
    this.started = this.#start();
    new ResizeObserver(() => this.#draw()).observe(this.chart);
  }

  async #start() {
    try {
      this.cube = await cubeOf(this.view.cube);
      this.layout = this.view.old ? await converted(this.cube, this.view.old) : fromHash(this.view.layout);
      this.follower = new Follower(this.cube, ({ away, versions }) => {
        if (away) this.note.textContent = "The node cannot be reached; retrying automatically.";
        else if (!versions || !this.answer || Object.entries(versions).some(([node, version]) => !(this.answer.answers[0].versions[node] >= version))) this.show();
      });
    } catch (error) {
      this.note.textContent = error.message;
    }
  }

  async show() {
    await this.started;
    if (!this.layout) return;
    const known = Object.entries(where).filter(([level]) => this.cube.fields.has(level));
    const others = Object.keys(where).length - known.length;
    const layout = { ...this.layout, where: { ...this.layout.where, ...Object.fromEntries(known) } };
    this.link.href = addressOfPath(`/studio/cubes/${encodeURIComponent(this.view.cube)}${toHash({ ...layout, view: this.view.name })}`);
    const own = Object.entries({ ...this.layout.where, ...this.layout.having }).filter(([name]) => !(name in where));
    this.filters.replaceChildren(...own.map(([name, filter]) => {
      const field = this.cube.fields.get(name) ?? { caption: name, type: "" };
      return el("li", { class: "chip" }, `${field.caption}: ${describeFilter(filter, field)}`);
    }));
    this.running?.abort();
    const mine = (this.running = new AbortController());
    this.sheet.setAttribute("aria-busy", "true");
    try {
      const answer = await answerOf(this.cube, layout, mine.signal);
      this.answer = answer;
      this.table.show(answer.grid, layout, this.cube.fields);
      const [{ partial }] = answer.answers;
      const notes = [partial && `These numbers are partial. ${describeMissing(answer.answers[0])}`, describeLeftOut(answer.answers[0]), others && "Some filters do not apply: this cube does not have their levels."];
      this.note.textContent = notes.filter(Boolean).join(" ");
      this.follower?.follow(layout);
    } catch (error) {
      if (error.name === "AbortError") return;
      this.answer = null;
      this.table.clear();
      this.note.textContent = error.message;
    }
    this.sheet.setAttribute("aria-busy", "false");
    const isNew = this.chart.hidden;
    this.chart.hidden = !this.answer || !(layout.chart in CHARTS);
    if (!isNew) this.#draw(); // what appears is drawn once it has a size
  }

  #draw() {
    if (!this.chart.hidden) drawChart(this.chart, this.layout.chart, this.table, { cube: this.cube, answer: this.answer.answers[0] });
  }

  remove() {
    this.running?.abort();
    this.follower?.close();
    this.place.remove();
  }
}

const show = (keys, filters, { keepAddress = false } = {}) => {
  [chosen, where] = [keys.slice(0, VIEWS_MAX), filters];
  const parts = [chosen.length && `show=${chosen.join(",")}`, Object.keys(where).length && `where=${encodeURIComponent(JSON.stringify(where))}`];
  if (!keepAddress) history.pushState(null, "", `#${parts.filter(Boolean).join("&")}`);
  for (const [key, card] of cards) {
    if (chosen.includes(key)) continue;
    card.remove();
    cards.delete(key);
  }
  const unknown = [];
  for (const key of chosen) {
    const view = views.find((each) => keyOf(each) === key);
    if (!view) unknown.push(decodeURIComponent(key));
    else if (!cards.has(key)) cards.set(key, new Card(view));
  }
  one("cards").append(...chosen.filter((key) => cards.has(key)).map((key) => cards.get(key).place));
  for (const card of cards.values()) card.show();
  const hint = views.length ? "Add views to build a dashboard. Shared filters appear here." : "No saved views yet. Open a cube and save a view.";
  one("answered").textContent = unknown.length ? `There is no view ${unknown.join(", ")} any more.` : chosen.length ? "" : hint;
  showFilters();
  Promise.all([...cards.values()].map((card) => card.started)).then(showFilters); // with the captions of their cubes
};

// A level of any cube on the page can filter all of those that have it.
const levels = () => {
  const found = new Map();
  for (const { cube } of cards.values()) {
    for (const field of cube?.fields.values() ?? []) if (field.role === "level" && field.visible && !found.has(field.name)) found.set(field.name, { field, cube });
  }
  return found;
};
const edit = (level) => {
  const { cube } = levels().get(level);
  editFilter(cube, { where }, level, (filter) => show(chosen, withFilter({ where }, level, filter).where));
};
const showFilters = () => {
  const known = levels();
  const chips = Object.entries(where).map(([level, filter]) => {
    const field = known.get(level)?.field ?? { caption: level, type: "" };
    const remove = () => show(chosen, withFilter({ where }, level, undefined).where);
    return el("li", { class: "chip" }, el("button", { type: "button", class: "name", onclick: () => known.has(level) && edit(level) }, `${field.caption}: ${describeFilter(filter, field)}`), el("button", { type: "button", class: "close", "aria-label": `Remove the filter by ${field.caption}`, onclick: remove }, "\u00d7"));
  });
  const choose = async ({ currentTarget: button }) => {
    await Promise.all([...cards.values()].map((card) => card.started));
    const choices = [...levels()].map(([name, { field }]) => [field.caption, () => edit(name)]);
    openMenu(button, "Filter by", choices.length ? choices : [["Add a view first", () => acts.choose(document.querySelector("[data-act=choose]"))]]);
  };
  const add = el("button", { type: "button", "aria-haspopup": "menu", onclick: choose }, "Add a filter");
  one("shelves").querySelector("ul").replaceChildren(...chips, el("li", {}, add));
};

const acts = {
  choose: async (button) => {
    await listed;
    const others = views.filter((view) => !chosen.includes(keyOf(view)));
    const choices = others.map((view) => [`${view.name} (${view.cube})`, () => show([...chosen, keyOf(view)], where)]);
    openMenu(button, "Views", choices.length ? choices : [["Open a cube to save a view of it", () => location.assign(addressOfPath("/studio/cubes"))]]);
  },
  link: async () => {
    await copyText(location.href);
    one("answered").textContent = "Link copied.";
  },
};
document.addEventListener("click", ({ target }) => {
  const button = target.closest?.("[data-act]");
  if (button) acts[button.dataset.act](button);
});

const open = () => {
  const parts = new Map(location.hash.slice(1).split("&").map((part) => [part.slice(0, part.indexOf("=")), part.slice(part.indexOf("=") + 1)]));
  let filters = {};
  try {
    filters = JSON.parse(decodeURIComponent(parts.get("where") ?? "{}"));
  } catch {
    one("answered").textContent = "The filters in this link cannot be read.";
  }
  show((parts.get("show") ?? "").split(",").filter(Boolean), filters, { keepAddress: true });
};
addEventListener("popstate", open);
views = await listed;
open();
document.querySelector("[data-board]").dataset.ready = "";
