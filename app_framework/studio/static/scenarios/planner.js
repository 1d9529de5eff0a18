// Scenarios in the pivot: their menu, the bar of the one that the table shows, and the ways into the editor and the review.
import { describeDefaults, describeFilters } from "../charts/caption.js";
import { el, one, openForm, openMenu } from "../pivot/dom.js";
import { BRANCH, MASTER, listBranchLevels, showsBranches } from "../pivot/model/branches.js";
import { baseOf, versusBranchOf } from "../pivot/model/derived.js";
import { nameOfMembers, writeDays } from "../pivot/model/format.js";
import { besideMaster, toOneBranch } from "../pivot/model/scenario.js";
import { loadScript } from "../pivot/on_demand.js";
import { captionOfDate } from "../pivot/model/fields.js";
import { dateOf, nameOfRange } from "../pivot/period/period.js";
import { button, count } from "./parts.js";
import { Scenario, readCatalog } from "./requests.js";

const SMALL_ROWS_MAX = 1_000; // of a table that opens as a whole
const NOT_OF_CELL = ["version", "unavailable", "timeout"]; // the editor reads the newest rows, and all of them
const NAME = /^[A-Za-z0-9][A-Za-z0-9_.-]{0,63}$/;

/** Returns the only scenario of a layout, which may be beside master; null if it has none or several. */
const findScenario = (layout, branches) => {
  if (!listBranchLevels(layout).length) return layout.branch;
  const names = [layout.where[BRANCH] ?? branches].flat().filter((name) => name !== MASTER);
  return names.length === 1 && typeof names[0] === "string" ? names[0] : null;
};

/** Returns a layout that shows one branch and compares nothing with another. @param {any} layout @param {string | null} branch */
const showAlone = (layout, branch, fields) => {
  if (!listBranchLevels(layout).length) return { ...layout, branch };
  const plain = (name) => (versusBranchOf(name, fields) ? baseOf(name) : name);
  const at = layout.sort?.at?.filter((_, depth) => layout.columns[depth] !== BRANCH);
  const sort = layout.sort?.by ? { ...layout.sort, by: plain(layout.sort.by), at } : layout.sort;
  return { ...toOneBranch(layout), branch, values: [...new Set(layout.values.map(plain))], sort };
};

/** Returns the filters and the period that select the rows of a cell, beside its members. */
const describeScope = ({ layout, cube }) => {
  const { [BRANCH]: _, ...where } = layout.where;
  const selecting = { ...layout, where, having: {}, branch: null };
  const range = layout.period?.range;
  const period = range ? [`${captionOfDate(dateOf(cube, layout.period), cube.fields)}: ${typeof range === "string" ? nameOfRange(range) : writeDays(range)}`] : [];
  return [...describeFilters(selecting, cube.fields), ...describeDefaults(selecting, cube.fields), ...period].join(" \u00b7 ");
};

export class Planner {
  /** @type {any} the scenarios and the tables, as they were read last */
  #catalog = null;
  #bar = el("div", { class: "scenario-bar", role: "group", "aria-label": "Scenario", "data-testid": "scenario", hidden: true });
  #drawn = "";

  /**
   * @param {any} page as `Controls` has it
   * @param {() => Promise<unknown>} rereadBranches updates the branches that the page offers
   */
  constructor(page, rereadBranches) {
    this.page = page;
    this.rereadBranches = rereadBranches;
    one("shelves")?.parentElement?.prepend(this.#bar);
  }

  get #current() {
    return findScenario(this.page.layout, this.page.cube.branches);
  }

  /** Shows the bar of the scenario in the present layout. */
  async update() {
    const name = this.#current;
    if (name && !this.#find(name)) await this.#read().catch(() => {}); // the table says why the node cannot be used
    this.#drawBar();
  }

  /** @param {HTMLElement} place */
  async openMenu(place) {
    const { scenarios, may_create: mayCreate } = await this.#read();
    const choices = scenarios.map(({ name }) => [name, () => this.#show(name), () => (name === this.#current ? "shown" : "")]);
    const back = this.#current ? [["Back to master", () => this.#show(null)]] : [];
    const create = mayCreate ? [["New scenario\u2026", () => this.#create()]] : [];
    openMenu(place, "Scenarios", [...create, ...(create.length && choices.length ? [null] : []), ...choices, ...back], { heading: /** @type {any} */ ("Try changes beside master, and approve them later.") });
  }

  /**
   * Opens the rows behind a cell in its scenario. For a cell of master, the user chooses one.
   * @param {any} cell @param {string} part the cube, or the part of it that has the rows @param {HTMLElement} place
   */
  async editCell({ source }, part, place) {
    const { scenarios, tables, may_create: mayCreate } = await this.#read();
    const table = tables.find(({ facts_of: cubes }) => cubes.includes(part));
    if (!table || table.obstacle) throw new Error(table?.obstacle ?? "You may not read the table of these rows.");
    const { requestRows } = await loadScript("pivot/drill/rows.js");
    const { branch, ...request } = await requestRows(source, part);
    const selected = Object.fromEntries(Object.entries(request).filter(([field]) => !NOT_OF_CELL.includes(field)));
    const { [BRANCH]: _, ...members } = source.members;
    const title = `${source.measure.caption}: ${nameOfMembers(source.cube.fields, members) || "Total"}`;
    const selection = { title, filters: describeScope(source), table, cell: { query: { ...selected, cube: part }, cube: { fields: source.cube.fields } } };
    const own = branch && branch !== MASTER ? branch : this.#current;
    if (own) return this.#edit(own, selection);
    const open = (name) => {
      if (!showsBranches(this.page.layout) || BRANCH in this.page.layout.where) this.#show(name);
      return this.#edit(name, selection);
    };
    const choices = scenarios.filter((each) => each.may_change).map(({ name }) => [name, () => this.#act(() => open(name))]);
    if (!choices.length && !mayCreate) throw new Error("There is no scenario that you may change, and you may not create one.");
    if (!choices.length) return this.#create(open);
    return openMenu(place, "Scenario", [...choices, ...(mayCreate ? [null, ["New scenario\u2026", () => this.#create(open)]] : [])], { heading: /** @type {any} */ ("Edit in which scenario?") });
  }

  async #read() {
    this.#catalog = await readCatalog(this.page.cube);
    return this.#catalog;
  }

  #find(name) {
    return this.#catalog?.scenarios.find((each) => each.name === name);
  }

  /** @param {() => unknown} work */
  async #act(work) {
    try {
      await work();
    } catch (error) {
      this.page.showError(/** @type {Error} */ (error).message);
    }
  }

  /** @param {string | null} name */
  #show(name) {
    this.page.change(showAlone(this.page.layout, name, this.page.cube.fields));
  }

  #drawBar() {
    const { layout, cube, change } = this.page;
    const scenario = this.#find(this.#current);
    const isCompared = showsBranches(layout);
    const state = JSON.stringify([scenario, isCompared]);
    if (state === this.#drawn) return; // its buttons keep the focus
    this.#drawn = state;
    this.#bar.hidden = !scenario;
    if (!scenario) return;
    const { name, follows, may_change: mayChange } = scenario;
    const hasTables = mayChange && this.#listSmallTables().length > 0;
    const hint = `${follows ? "Follows master." : "Does not follow master."}${mayChange ? " Click a number to edit its rows." : ""}`;
    this.#bar.replaceChildren(
      el("p", {}, el("strong", {}, `Scenario ${name}`), " ", el("span", { class: "small" }, hint)),
      el("div", { class: "line" },
        hasTables && button("Parameters", ({ currentTarget }) => this.#chooseTable(currentTarget, name), { "aria-haspopup": "menu" }),
        isCompared ? button("Stop comparing", () => this.#show(name)) : button("Compare with master", () => change(besideMaster(this.page.layout, cube.fields))),
        button("Review\u2026", () => this.#act(() => this.#review(name)), { class: "main" })));
  }

  // Tables from which measures look up values come first, and those with facts last.
  #listSmallTables() {
    const rank = (table) => (table.is_looked_up ? 0 : 1 + table.facts_of.length);
    return this.#catalog.tables.filter((table) => !table.obstacle && table.count <= SMALL_ROWS_MAX).sort((a, b) => rank(a) - rank(b));
  }

  /** @param {HTMLElement} place @param {string} name */
  #chooseTable(place, name) {
    const choices = this.#listSmallTables().map((table) => [table.name, () => this.#act(() => this.#edit(name, { title: table.name, table })), () => count(table.count, "row")]);
    openMenu(place, "Tables", choices, { heading: /** @type {any} */ ("Edit a small table") });
  }

  /** @param {(name: string) => unknown} open */
  #create(open = (name) => this.#show(name)) {
    const input = el("input", { id: "scenario-name", required: true, maxlength: 64, autocomplete: "off", placeholder: "higher-prices" });
    const lifetime = this.#catalog.is_durable ? "" : " It ends with this process, because the database is in memory.";
    const about = el("p", { class: "small scenario-about" }, `A scenario has the newest rows of master, except those that you change in it. Other users can see it.${lifetime}`);
    openForm("New scenario", [el("div", { class: "labelled" }, el("label", { for: input.id }, "Name"), input), about], "Create", async () => {
      const name = input.value.trim().replace(/\s+/g, "-");
      if (!NAME.test(name)) throw new Error("A name begins with a letter or a digit. It can have the letters A to Z, digits, dots, hyphens and underscores.");
      await new Scenario(this.page.cube, name).create();
      // The form closes first, or it would take the focus from the next dialog.
      input.closest("dialog").addEventListener("close", () => this.#act(async () => {
        await Promise.all([this.rereadBranches(), this.#read()]);
        await open(name);
      }));
    });
  }

  /** @param {string} name @param {any} selection */
  async #edit(name, selection) {
    const { Editor } = await loadScript("scenarios/editor.js");
    return new Editor(new Scenario(this.page.cube, name), selection, this.page.refresh);
  }

  /** @param {string} name */
  async #review(name) {
    const [{ Review }, { tables }] = await Promise.all([loadScript("scenarios/review.js"), this.#read()]);
    const { may_change: mayChange, may_drop: mayDrop } = this.#find(name) ?? {};
    const onApproval = (rows) => {
      this.#show(null);
      this.page.tell(`Approved: master has the ${count(rows, "change")} of ${name}.`, mayDrop ? [["Drop the scenario\u2026", () => this.#drop(name)]] : []);
    };
    const editable = tables.filter(({ obstacle }) => mayChange && !obstacle).map((table) => table.name);
    return new Review(new Scenario(this.page.cube, name), { editable, onCommit: this.page.refresh, onApproval, drop: mayDrop ? () => this.#drop(name) : null });
  }

  /** Returns whether the user has dropped a scenario. @param {string} name @returns {Promise<boolean>} */
  async #drop(name) {
    let isDropped = false;
    const uses = await loadScript("scenarios/saved_uses.js").then(({ drawUses }) => drawUses(this.page.cube, name)).catch(({ message }) => el("p", { class: "notice" }, `Saved views may show it, but they cannot be read now. ${message}`));
    const about = [el("p", { class: "scenario-about" }, "Its changes that were not approved are lost, for all users. Master does not change."), uses].flat();
    const dialog = openForm(`Drop ${name}?`, about, "Drop", async () => {
      await new Scenario(this.page.cube, name).drop();
      isDropped = true;
      this.#show(null);
      this.page.tell(`Scenario ${name} was dropped.`);
      await this.#act(() => Promise.all([this.rereadBranches(), this.#read()]));
    });
    return new Promise((resolve) => dialog.addEventListener("close", () => resolve(isDropped)));
  }
}
