// The cards, the period and the filters of an embedded dashboard, in one language and look. Nothing saves or links to the Studio.
import { describeFilters } from "../charts/caption.js";
import { Card, describeDates } from "../dashboards/card.js";
import { isHistoric } from "../overview/cubes.js";
import { FilterBar } from "../overview/filter_bar.js";
import { el } from "../pivot/dom.js";
import { writeDays } from "../pivot/model/format.js";
import { say, translate } from "../pivot/model/language.js";
import { EMPTY } from "../pivot/model/layout.js";
import { loadScript } from "../pivot/on_demand.js";
import { PeriodControl } from "../pivot/period/control.js";
import { adaptCube } from "./options.js";

export const one = (name) => /** @type {HTMLElement} */ (document.querySelector(`[data-testid="${name}"]`));

// A note that several cards have is shown once, with their titles unless all have it.
const showNotes = (cards) => {
  const notesOf = (card) => card.notes.map((note) => note.replace(/\.$/, ""));
  const findCards = (note) => cards.filter((card) => notesOf(card).includes(note));
  const shared = [...new Set(cards.flatMap(notesOf))].filter((note) => findCards(note).length > 1);
  for (const card of cards) card.about.textContent = [...card.scope, ...notesOf(card).filter((note) => !shared.includes(note))].join(" \u00b7 ");
  const withDates = cards.filter((card) => card.cube?.dates.length);
  const describe = (note) => (findCards(note).length >= withDates.length ? note : `${note} (${findCards(note).map(({ link }) => link.title).join(", ")})`);
  one("notes").textContent = shared.map(describe).join(" \u00b7 ");
};

export class Board {
  // `state` has the filters and the period. `tell` sends a message to the page.
  constructor(dashboard, options, state, { tell, tellAway }) {
    this.dashboard = dashboard;
    this.state = { branch: dashboard.saved.branch, beside: dashboard.saved.beside, ...state };
    this.tell = tell;
    this.cubes = new Map([...dashboard.cubes].map(([name, cube]) => [name, cube.then((found) => adaptCube(found, options))]));
    this.cards = dashboard.saved.cards.map((saved) => this.#makeCard(saved, options, tellAway));
    one("cards").replaceChildren(...this.cards.map(({ element }) => element));
    one("cards").classList.toggle("selectable", Boolean(options.isSelectable));
    this.change({});
  }

  async #findSource(saved) {
    const cube = await this.cubes.get(saved.cube);
    const view = saved.view === undefined ? { layout: saved.layout } : this.dashboard.views.find((view) => view.cube === saved.cube && view.name === saved.view);
    if (!view) throw new Error(say("There is no view \u201c{view}\u201d.", { view: saved.view }));
    return { cube, view };
  }

  #makeCard(saved, { downloads, isSelectable }, tellAway) {
    const title = saved.view ?? saved.title;
    const select = (members) => Object.keys(members).length && this.tell({ type: "select", members, source: { card: title, cube: saved.cube } });
    const openMenu = async (button) => {
      const { openDownloads } = await loadScript("embed/downloads.js");
      openDownloads(button, card, () => this.#describeScope(card), (file, name) => this.tell({ type: "file", file, name }));
    };
    const card = Object(new Card(translate(title), this.#findSource(saved), Object({ openMenu: downloads && openMenu, tellAway, select: isSelectable ? select : null })));
    const empty = el("p", { class: "empty", hidden: true }, say("No data for this selection."));
    card.stage.before(empty);
    card.button.disabled = true;
    card.element.classList.add("loading");
    // A table takes a right click for a click.
    card.element.addEventListener("contextmenu", (event) => event.stopPropagation(), { capture: true });
    card.element.addEventListener("loaded", () => {
      const { layout, rows } = card.table;
      empty.hidden = !card.shown || rows.some(({ row }) => row.depth || !layout.rows.length);
      if (!empty.hidden) card.chart.ariaBusy = "false"; // it is not drawn
      card.element.classList.remove("loading");
      card.element.classList.toggle("bare", !empty.hidden || !card.shown);
      card.button.disabled = !card.shown && !card.shownFigure;
      one("dates").textContent = describeDates(this.cards, this.state.period);
      showNotes(this.cards);
    });
    return card;
  }

  #describeScope({ cube: { fields }, days }) {
    const where = Object.fromEntries(Object.entries(this.state.where).filter(([level]) => fields.has(level)));
    return { days: days && writeDays(days), filters: describeFilters({ ...EMPTY, where }, fields) };
  }

  // Adds the controls, which need the cubes.
  async addControls() {
    const cubes = (await Promise.allSettled(this.cubes.values())).flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
    this.filters = new FilterBar(one("filters"), async () => cubes, (where) => this.change({ where }));
    const dated = cubes.find(({ dates }) => dates.length);
    this.control = dated && new PeriodControl(dated, (period) => this.change({ period }), { hasGrain: false });
    if (this.control) {
      this.control.latest.checked = isHistoric(dated);
      one("filters").before(this.control.element);
    }
    this.change({});
    one("filters").parentElement?.removeAttribute("hidden");
  }

  // Replaces the filters or the period.
  change(part) {
    this.state = { ...this.state, ...part };
    for (const [at, card] of this.cards.entries()) card.show(this.dashboard.saved.cards[at], this.state);
    this.filters?.update(this.state.where);
    this.control?.update(this.state.period);
  }

  close() {
    for (const card of this.cards) card.close();
    this.control?.element.remove();
    for (const name of ["filters", "dates", "notes"]) one(name).replaceChildren();
    for (const opened of document.querySelectorAll("dialog, .menu")) opened.remove();
  }
}
