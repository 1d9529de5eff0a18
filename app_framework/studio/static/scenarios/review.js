// The review of a scenario: its changed rows before and after, with their conflicts. The approval names the state that is shown.
import { el } from "../pivot/dom.js";
import { Screen, button, count, isNumber, writeSums, writeValue } from "./parts.js";

/**
 * @typedef {import("./requests.js").Row} Row
 * @typedef {{kind: string, before: Row | null, after: Row | null, original: Row | null}} Change
 * @typedef {import("./requests.js").Table & {counts: Record<string, number>, totals: any[], rows: Change[]}} ChangedTable
 */

const KINDS = { conflict: "Conflict", changed: "Changed", added: "Added", deleted: "Deleted" };

/** @param {ChangedTable} table */
const countChanges = ({ counts }) => Object.values(counts).reduce((sum, each) => sum + each, 0);

export class Review {
  /** @type {{token: string, obstacle: string, tables: ChangedTable[]}} */
  #shown = { token: "", obstacle: "", tables: [] };

  /**
   * @param {import("./requests.js").Scenario} scenario
   * @param {{editable: string[], onCommit: () => void, onApproval: (rows: number) => void, drop: (() => Promise<boolean>) | null}} options
   */
  constructor(scenario, options) {
    this.scenario = scenario;
    this.options = options;
    this.screen = new Screen({ id: "review", title: "Review the changes", scenario: scenario.name });
    this.screen.run(() => this.#load());
  }

  async #load() {
    try {
      this.#shown = await this.scenario.review();
    } catch (error) {
      this.screen.foot.replaceChildren(); // what is shown may be outdated
      this.screen.lead.textContent = "";
      throw error;
    }
    this.#draw();
  }

  #draw() {
    const { tables, obstacle } = this.#shown;
    const { drop } = this.options;
    const rows = tables.reduce((sum, table) => sum + countChanges(table), 0);
    const conflicts = tables.reduce((sum, { counts }) => sum + (counts.conflict ?? 0), 0);
    this.screen.lead.textContent = rows ? `${count(rows, "row")} in ${count(tables.length, "table")}. Master gets them in one commit when you approve.` : obstacle ? "" : "The scenario has no changes.";
    const warning = obstacle ? `This scenario cannot be approved here. ${obstacle}` : conflicts && `Master has changed ${count(conflicts, "row")} after the scenario did. Choose a side in each conflict before you approve.`;
    this.screen.tools.replaceChildren(warning ? el("p", { class: "notice", "data-testid": "obstacle" }, warning) : "");
    this.screen.body.replaceChildren(...tables.map((table) => this.#drawTable(table)));
    const approve = button(`Approve ${count(rows, "change")}`, () => this.#approve(rows), { class: "main", disabled: conflicts > 0 });
    const dropButton = button("Drop the scenario\u2026", async () => (await drop?.()) && this.screen.dialog.close());
    this.screen.foot.replaceChildren(rows && !obstacle ? approve : "", drop ? dropButton : "");
  }

  /** @param {ChangedTable} table */
  #drawTable(table) {
    const counts = Object.keys(KINDS).filter((kind) => table.counts[kind]).map((kind) => el("span", { class: `change-kind ${kind}` }, kind === "conflict" ? count(table.counts[kind], kind) : `${table.counts[kind].toLocaleString()} ${kind}`));
    const totals = table.totals.map(({ column, before, after, difference }) => {
      const [old, now, by] = writeSums(table.columns.find(({ name }) => name === column), before, after, difference);
      return el("p", { class: "small", "data-testid": "total" }, `Total of ${column} in these rows: ${old} \u2192 `, el("strong", {}, now), ` (${Number(difference) > 0 ? "+" : ""}${by})`);
    });
    const heads = table.columns.map((column) => el("th", { scope: "col", class: isNumber(column) ? "number" : null }, column.name));
    const grid = el("table", { class: "grid" },
      el("thead", {}, el("tr", {}, el("th", { scope: "col" }, "Change"), heads, el("th", { scope: "col", class: "act" }, el("span", { class: "unseen" }, "Action")))),
      el("tbody", {}, table.rows.flatMap((change) => this.#drawChange(table, change))));
    const rest = countChanges(table) - table.rows.length;
    return el("section", { "aria-label": `Table ${table.name}` },
      el("div", { class: "summary" }, el("div", { class: "line" }, el("h3", {}, table.name), counts), totals),
      grid, rest > 0 && button(`Show more (${rest.toLocaleString()} left)`, () => this.#showMore(table), { class: "more-rows" }));
  }

  /** @param {ChangedTable} table @param {Change} change */
  #drawChange(table, change) {
    const { kind, before, after, original } = change;
    const cells = table.columns.map((column, at) => {
      const write = (row) => writeValue(row[at], column) || "\u2013";
      const isEdited = before && after && before[at] !== after[at];
      const value = isEdited ? [el("del", {}, write(before)), " \u2192 ", el("ins", {}, write(after))] : after ? write(after) : el("del", {}, write(before ?? original));
      return el("td", { class: isNumber(column) ? "number" : null, "data-label": column.name }, value);
    });
    const mayEdit = this.options.editable.includes(table.name);
    const undo = mayEdit && kind !== "conflict" && button("Undo", () => this.#edit(table, [{ before: after, after: before }]));
    const row = el("tr", { "data-kind": kind }, el("th", { scope: "row" }, el("span", { class: `change-kind ${kind}` }, KINDS[kind])), cells, el("td", { class: "act" }, undo));
    if (kind !== "conflict") return [row];
    const choices = mayEdit ? [button("Keep the scenario\u2019s", () => this.#edit(table, settle(change, true))), " ", button("Take master\u2019s", () => this.#edit(table, settle(change, false)))] : ["Somebody who may change this table can choose a side, in a cube that has it."];
    return [row, el("tr", { class: "trouble" }, el("td", { colspan: table.columns.length + 2 }, el("p", {}, `${explainConflict(table, change)} `, el("span", { class: "sides" }, choices))))];
  }

  /** @param {ChangedTable} table */
  #showMore(table) {
    this.screen.run(async () => {
      const { token, tables } = await this.scenario.review({ table: table.name, offset: String(table.rows.length) });
      if (token !== this.#shown.token || JSON.stringify(tables[0]?.counts) !== JSON.stringify(table.counts)) {
        await this.#load();
        throw new Error("The rows have changed meanwhile, so the review has begun again.");
      }
      table.rows.push(...tables[0].rows);
      this.#draw();
    });
  }

  /** @param {ChangedTable} table @param {import("./requests.js").Edit[]} steps one commit each */
  #edit(table, steps) {
    this.screen.run(async () => {
      try {
        await this.scenario.change({ table }, this.#shown.token, { steps });
      } finally {
        this.options.onCommit();
        await this.#load();
      }
    });
  }

  /** @param {number} rows */
  #approve(rows) {
    this.screen.run(async () => {
      const { token } = this.#shown;
      try {
        await this.scenario.approve(token);
      } catch (error) {
        if (/** @type {any} */ (error).code !== "CONFLICT") throw error;
        await this.#load();
        if (/** @type {any} */ (error).isRepeated && this.#shown.token !== token) throw error;
        if (this.#shown.token !== token) throw new Error("Nothing was approved, because the scenario has changed during your review. These are its changes now.");
        throw this.#shown.tables.some(({ counts }) => counts.conflict) ? new Error("Nothing was approved.") : error;
      }
      this.screen.dialog.close();
      this.options.onApproval(rows);
    });
  }
}

/** @param {ChangedTable} table @param {Change} change */
const explainConflict = ({ key, columns }, { before, after, original }) => {
  if (!key.length) return `Master has changed or deleted this row.${after ? " If you keep it, master gets it as a further row." : ""}`;
  if (!before) return "Master has deleted this row.";
  if (!original) return "Master has added a row with this key.";
  const changes = columns.flatMap((column, at) => (before[at] === original[at] ? [] : [`${column.name} from ${writeValue(original[at], column) || "empty"} to ${writeValue(before[at], column) || "empty"}`]));
  return `Master has changed ${changes.join(", ")}.`;
};

/**
 * Returns the commits that end a conflict. The scenario first gets the row as master has it. If master has none, the database wants
 * the row written, and deleted in a later commit.
 * @param {Change} change @param {boolean} keepsOwn
 */
const settle = ({ before: master, after: own, original }, keepsOwn) => {
  const steps = master ? [{ before: own, after: master }] : [{ before: own, after: original }, { before: original, after: null }];
  return keepsOwn && (master || own) ? [...steps, { before: master, after: own }] : steps;
};
