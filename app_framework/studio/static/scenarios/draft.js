// The rows of the editor, with what was typed and is not saved yet.
import { readValue, writeValue } from "./parts.js";

/** @typedef {import("./requests.js").Row} Row */

export class Line {
  /** @param {Row | null} before null for a new row */
  constructor(before) {
    this.before = before;
    /** @type {Map<number, string>} what was typed, by the place of its column */
    this.typed = new Map();
    /** @type {Map<number, string>} why values were refused; -1 stands for the whole row */
    this.problems = new Map();
    /** @type {Row} the values of a new row until others are typed */
    this.defaults = [];
    this.isDeleted = false;
    this.isGone = false; // the scenario no longer has the row that was edited
  }

  get isChanged() {
    return !this.before || this.isDeleted || this.typed.size > 0;
  }

  /** @param {number} at */
  valueAt(at) {
    return (this.before ?? this.defaults)[at] ?? null;
  }
}

export class Draft {
  /** @param {import("./requests.js").Table} table */
  constructor(table) {
    this.table = table;
    /** @type {Line[]} */
    this.lines = [];
  }

  get changed() {
    return this.lines.filter(({ isChanged }) => isChanged);
  }

  /**
   * Shows rows that were read. What was typed stays with its row.
   * @param {Row[]} rows
   */
  load(rows) {
    const { key, columns } = this.table;
    const identify = (row) => JSON.stringify(row.filter((_, at) => !key.length || key.includes(columns[at].name)));
    const waiting = this.changed;
    const lines = rows.map((row) => {
      const at = waiting.findIndex(({ before }) => before && identify(before) === identify(row));
      return at < 0 ? new Line(row) : Object.assign(waiting.splice(at, 1)[0], { before: row, isGone: false });
    });
    for (const line of waiting) line.isGone = line.before !== null;
    this.lines = [...waiting, ...lines];
  }

  /** Adds a row. It gets the values in which all others agree, which usually puts it behind the same cell. */
  add() {
    const { key, columns } = this.table;
    const rows = this.lines.flatMap(({ before }) => (before ? [before] : []));
    const line = new Line(null);
    const isOwnKey = (name) => key.length === 1 && key[0] === name;
    line.defaults = columns.map(({ name }, at) => (!isOwnKey(name) && rows.every((row) => row[at] === rows[0][at]) ? (rows[0]?.[at] ?? null) : null));
    this.lines.unshift(line);
  }

  /** @param {Line} line @param {number} at @param {string} text */
  type(line, at, text) {
    if (text === writeValue(line.valueAt(at), this.table.columns[at])) line.typed.delete(at);
    else line.typed.set(at, text);
    line.problems.delete(at);
    line.problems.delete(-1);
  }

  /** Deletes a row, or takes back its deletion. A new row and a gone one just leave. @param {Line} line */
  toggle(line) {
    if (!line.before || line.isGone) this.lines = this.lines.filter((other) => other !== line);
    line.isDeleted = !line.isDeleted;
    line.problems.clear();
  }

  /** Returns the changed lines and their edits. Deletions come last, because the node numbers the rows that it inserts. */
  listEdits() {
    const lines = this.changed.sort((a, b) => Number(a.isDeleted) - Number(b.isDeleted));
    const edits = lines.map((line) => {
      line.problems.clear();
      return { before: line.before, after: line.isDeleted ? null : this.table.columns.map((column, at) => this.#read(line, column, at)) };
    });
    return { lines, edits };
  }

  /** @param {Line} line @param {import("./requests.js").Column} column @param {number} at */
  #read(line, column, at) {
    const typed = line.typed.get(at);
    try {
      return typed === undefined ? line.valueAt(at) : readValue(typed, column);
    } catch (error) {
      line.problems.set(at, /** @type {Error} */ (error).message);
      return null;
    }
  }
}
