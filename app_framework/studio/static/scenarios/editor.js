// The editor of the rows behind a cell, or of a small table. One save is one commit to the scenario.
import { el } from "../pivot/dom.js";
import { Draft } from "./draft.js";
import { Screen, button, count, isNumber, writeValue } from "./parts.js";
import { openPercentage } from "./percentage.js";

const PAGE_ROWS = 100;
const ROWS_MAX = 1_000;
const HINTS = { date: "YYYY-MM-DD", time: "HH:MM", timestamp: "YYYY-MM-DD HH:MM", zoned: "YYYY-MM-DD HH:MM+00", boolean: "true or false" };

/** @typedef {import("./draft.js").Line} Line */

export class Editor {
  #token = "";
  #count = 0;
  #limit = PAGE_ROWS;
  #told = "";

  /**
   * @param {import("./requests.js").Scenario} scenario
   * @param {{title: string, filters?: string, table: import("./requests.js").Table, cell?: {query: object, cube: object}}} selection
   * @param {() => void} onCommit
   */
  constructor(scenario, selection, onCommit) {
    this.scenario = scenario;
    this.selection = selection;
    this.onCommit = onCommit;
    this.draft = new Draft(selection.table);
    this.screen = new Screen({ id: "editor", title: selection.title, filters: selection.filters, scenario: scenario.name, mayClose: () => this.#mayClose() });
    this.state = el("span", { class: "small", role: "status", "data-testid": "unsaved" });
    this.saveButton = button("Save", () => this.#save(), { class: "main" });
    this.discardButton = button("Discard", () => this.#discard());
    this.percentButton = button("Change by a percentage\u2026", () => this.#scale());
    const { columns, key } = selection.table;
    this.numbers = columns.filter((column) => isNumber(column) && !key.includes(column.name));
    this.screen.body.addEventListener("keydown", (event) => this.#takeKey(event));
    this.screen.run(async () => {
      await this.#load();
      this.screen.tools.append(...(this.numbers.length ? [this.percentButton] : []), button("Add a row", () => this.#add()));
      this.screen.foot.append(this.saveButton, this.discardButton, this.state);
    });
  }

  async #load() {
    const { token, rows, count: all } = await this.scenario.select("rows", this.selection, { limit: this.#limit });
    this.#token = token;
    this.#count = all;
    this.draft.load(rows);
    const size = all > rows.length ? `The first ${rows.length.toLocaleString()} of ${count(all, "row")}` : count(all, "row");
    this.screen.lead.textContent = `${size} of table ${this.selection.table.name}. Master does not change.`;
    this.#draw();
  }

  #draw() {
    const { columns, key } = this.selection.table;
    const heads = columns.map((column) => el("th", { scope: "col", class: isNumber(column) ? "number" : null, title: column.type }, column.name, key.includes(column.name) && el("small", {}, "key")));
    const grid = el("table", { class: "grid" }, el("thead", {}, el("tr", {}, heads, el("th", { scope: "col", class: "act" }, el("span", { class: "unseen" }, "Action")))), el("tbody", {}, this.draft.lines.flatMap((line, at) => this.#drawLine(line, at))));
    const hasMore = this.#count > this.#limit && this.#limit < ROWS_MAX;
    this.screen.body.replaceChildren(grid, hasMore ? button("Show more rows", () => this.#showMore(), { class: "more-rows" }) : "");
    this.#showState();
  }

  /** @param {Line} line @param {number} place */
  #drawLine(line, place) {
    const { columns } = this.selection.table;
    const problemId = `problem-${place}`;
    const reasons = [...line.problems].map(([at, reason]) => (at < 0 ? reason : `${columns[at].name}: ${reason}`));
    if (line.isGone) reasons.push("Somebody has changed or deleted this row meanwhile.");
    const cells = columns.map((column, at) => {
      const stored = writeValue(line.valueAt(at), column);
      const value = line.typed.get(at) ?? stored;
      const input = el("input", {
        value,
        size: Math.min(28, Math.max(value.length + 1, 4)),
        class: line.typed.has(at) ? "typed" : null,
        placeholder: line.before ? null : HINTS[column.family],
        disabled: line.isDeleted,
        autocomplete: "off",
        spellcheck: "false",
        "data-column": at,
        "aria-label": `${column.name}, row ${place + 1}`,
        "aria-invalid": line.problems.has(at) ? "true" : null,
        "aria-describedby": line.problems.has(at) ? problemId : null,
        onfocus: () => input.select(),
        oninput: () => {
          this.draft.type(line, at, input.value);
          input.classList.toggle("typed", line.typed.has(at));
          input.title = line.before && line.typed.has(at) ? `Was ${stored || "empty"}` : "";
          input.ariaInvalid = null;
          this.#told = "";
          this.#showState();
        },
      });
      return el("td", { class: isNumber(column) ? "number" : null }, input);
    });
    const action = line.isGone || !line.before ? "Remove" : line.isDeleted ? "Restore" : "Delete";
    const toggle = () => {
      this.draft.toggle(line);
      this.#draw();
      (this.screen.body.querySelectorAll("td.act button")[place] ?? this.screen.tools.lastChild).focus();
    };
    const row = el("tr", { class: line.isDeleted ? "removed" : line.before ? null : "added" }, cells, el("td", { class: "act" }, button(action, toggle, { "aria-label": `${action} row ${place + 1}` })));
    return reasons.length ? [row, el("tr", { class: "trouble" }, el("td", { colspan: columns.length + 1 }, el("p", { id: problemId }, reasons.join(" "))))] : [row];
  }

  #showState() {
    const changed = this.draft.changed.length;
    this.state.textContent = changed ? `${count(changed, "row")} not saved` : this.#told;
    this.state.classList.toggle("saved", !changed);
    this.saveButton.disabled = !changed;
    this.discardButton.disabled = !changed;
    this.percentButton.disabled = this.#count === 0;
  }

  // Enter saves, and the arrow keys go up and down a column.
  #takeKey(event) {
    const { column } = event.target.dataset;
    if (column === undefined || event.isComposing) return;
    const inputs = [...this.screen.body.querySelectorAll(`input[data-column="${column}"]:enabled`)];
    const place = inputs.indexOf(event.target);
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step) inputs[place + step]?.focus();
    else if (event.key === "Enter") this.#save(() => this.screen.body.querySelectorAll(`input[data-column="${column}"]`)[place]?.focus());
    else return;
    event.preventDefault();
  }

  #add() {
    this.draft.add();
    this.#draw();
    const inputs = [...this.screen.body.querySelectorAll("tbody tr:first-child input")];
    (inputs.find(({ value }) => !value) ?? inputs[0]).focus();
  }

  #showMore() {
    this.#limit = Math.min(ROWS_MAX, this.#limit * 2);
    this.screen.run(() => this.#load());
  }

  #discard() {
    this.screen.run(async () => {
      this.draft.lines = [];
      this.#draw();
      await this.#load();
    });
  }

  #save(afterwards = () => {}) {
    if (!this.draft.changed.length) return;
    this.screen.run(async () => {
      const { lines, edits } = this.draft.listEdits();
      // Whatever is typed during the request would be lost when the rows are read again.
      this.screen.body.inert = true;
      try {
        if (lines.every(({ problems }) => !problems.size)) await this.#commit(lines, edits);
      } finally {
        this.screen.body.inert = false;
      }
      if (lines.some(({ problems }) => problems.size)) {
        this.#draw();
        this.screen.body.querySelector('[aria-invalid="true"], .trouble')?.scrollIntoView({ block: "nearest" });
        this.screen.body.querySelector('[aria-invalid="true"]')?.focus();
        throw new Error("Nothing was saved. Correct the marked values, and save again.");
      }
      afterwards();
    });
  }

  /** @param {Line[]} lines @param {import("./requests.js").Edit[]} edits */
  async #commit(lines, edits) {
    try {
      this.#token = await this.scenario.edit(this.selection.table, this.#token, edits);
    } catch (caught) {
      const error = /** @type {any} */ (caught);
      if (error.code === "CONFLICT") await this.#load();
      if (error.code === "INVALID_ROWS" && this.#markProblems(lines, error.errors)) return;
      throw error;
    }
    this.draft.lines = [];
    await this.#showCommit(`Saved ${count(edits.length, "row")}.`);
  }

  /**
   * Returns whether all problems of a refusal belong to some lines.
   * @param {Line[]} lines @param {{field?: string, detail: string}[]} problems
   */
  #markProblems(lines, problems) {
    const marked = problems.filter(({ field, detail }) => {
      const [, row, name] = /^rows\[(\d+)\](?:\.(.*))?$/.exec(field ?? "") ?? [];
      const at = this.selection.table.columns.findIndex((column) => column.name === name);
      return lines[Number(row)]?.problems.set(at, detail.replace(at < 0 ? /^row \d+[:,] / : /^row \d+, column .*?: /, ""));
    });
    return marked.length > 0 && marked.length === problems.length;
  }

  /** @param {string} told */
  async #showCommit(told) {
    this.#told = told;
    this.onCommit();
    await this.#load().catch(({ message }) => {
      this.draft.lines = [];
      this.#draw();
      this.screen.showProblem(`The change is saved, but the rows could not be read again. ${message}`);
    });
  }

  #scale() {
    if (this.draft.changed.length) this.screen.showProblem("Save or discard your edits first.");
    else openPercentage(this.scenario, this.selection, { columns: this.numbers, rows: this.#count }, (told) => this.screen.run(() => this.#showCommit(told)));
  }

  #mayClose() {
    const changed = this.draft.changed.length;
    if (changed) this.screen.showProblem(`${count(changed, "row")} not saved. `, button("Close without saving", () => this.screen.dialog.close()));
    return !changed;
  }
}
