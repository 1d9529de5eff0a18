// Draws a grid as an HTML table. The visible part is there at once. The rest of a table of up to 10,000 cells follows while
// the browser has nothing else to do, so that it can be searched and selected. A larger one only has its visible part.
import { baseOf, comparisonOf } from "../model/derived.js";
import { captionOfLevels, nameInOutline, namesOf } from "../tree/outline.js";
import { drawLabel, el } from "../dom.js";
import { putOnClipboard } from "./clipboard.js";
import { isNumeric, writerOf, writerOfColumn } from "../model/format.js";
import { makeSplitter } from "../model/labels.js";
import { stylersOf } from "./styles.js";
import { isVector, makeVectorDrawer } from "./vector.js";
import { say } from "../model/language.js";

const CELLS_WHOLE = 10_000;
const CELLS_AT_ONCE = 1_500;
const COLUMNS_WHOLE = 60;
const ROWS_BESIDE = 20;
const COLUMNS_BESIDE = 6;
const ROW_PX = 29; // until one has been measured
const LONG_NAME = 30; // may be cut

export class Table {
  #row = null; // the cell that Tab reaches; -1 is the row or column of the headings
  #column = null;
  #isTouched = false; // a finger has no right button, so it opens the menu of a heading that a click sorts by
  #corner = null; // where the selected cells begin that end with this one; null if only this one is selected

  // `act` has what happens to a reader's click: sort(column), toggle(row), more(row), cell(element, row, column) and
  // member(element, place, path, choices).
  constructor(place, act) {
    this.place = place;
    this.act = act;
    this.height = ROW_PX;
    this.width = 0; // of a column, where only some of them are there
    place.addEventListener("scroll", () => {
      this.waiting ??= requestAnimationFrame(() => {
        this.waiting = null;
        if (this.table && !this.#covers()) this.#draw();
      });
    });
    place.addEventListener("click", ({ target, shiftKey }) => this.#corner || shiftKey || this.#activate(this.#placeOf(target), target));
    place.addEventListener("pointerdown", (event) => this.#select(event));
    place.addEventListener("contextmenu", (event) => {
      const cell = event.target.closest("[data-path], tbody th, td");
      if (!cell) return;
      event.preventDefault();
      const ask = () => this.#ask(cell, this.#placeOf(cell));
      // A button that is still pressed would close the menu when it is released.
      if (event.buttons) addEventListener("pointerup", () => setTimeout(ask), { once: true });
      else ask();
    });
    place.addEventListener("keydown", (event) => this.#press(event));
    place.addEventListener("copy", (event) => this.#copy(event));
  }

  clear() {
    this.table = null;
    cancelLater(this.later);
    this.place.replaceChildren();
  }

  // The grid decides the values and their fields, the layout everything that needs no other answer.
  show(grid, chosen) {
    const isNew = !this.table || this.grid?.layout !== grid.layout;
    const [layout, { fields }] = [{ ...chosen, values: grid.layout.values, sort: grid.ranking?.sort ?? chosen.sort }, grid];
    Object.assign(this, { grid, layout, fields });
    this.columns = grid.shownColumns(layout, layout.values.map((name) => comparisonOf(name, fields)));
    this.rows = grid.shownRows(layout);
    this.write = layout.values.map((name, measure) => writerOfColumn(fields.get(name), () => this.#listValues(measure)));
    this.drawVector = layout.values.map((name) => (isVector(fields.get(name)) ? makeVectorDrawer(fields.get(name)) : null));
    this.numeric = layout.values.map((name) => isNumeric(fields.get(name).type));
    this.name = [layout.rows, layout.columns].map((names) => names.map((name) => writerOf(fields.get(name))));
    this.splitName = null; // until a long name is drawn
    this.stylers = stylersOf(this);
    this.changes = layout.values.map((name) => fields.get(name).isChange);
    this.isLowerBetter = layout.values.map((name) => fields.get(name).better === "lower");
    const cells = this.rows.length * Math.max(1, this.columns.length);
    this.isWide = this.columns.length > COLUMNS_WHOLE && cells > CELLS_AT_ONCE;
    this.isWhole = cells <= CELLS_WHOLE && !this.isWide;
    if (isNew) this.width = 0;
    this.#row = Math.min(this.#row ?? 0, this.rows.length - 1);
    this.#column = Math.min(this.#column ?? 0, this.columns.length - 1);
    this.#draw();
  }

  #listValues(measure) {
    const rows = this.rows.map(({ row, others }) => others ?? row);
    return this.columns.filter((column) => column.measure === measure).flatMap((column) => rows.map((row) => this.grid.value(row, column)));
  }

  focus() {
    this.place.querySelector('[tabindex="0"]')?.focus();
  }

  // Draws the table again, after its place has changed.
  refresh() {
    if (this.table) this.#draw();
  }

  // Returns another table with the first rows and some columns, which nobody can click.
  copyOf(rows, left, right) {
    const before = { left: this.left, right: this.right, width: this.width };
    Object.assign(this, { left, right, width: 0 });
    const copy = el("table", {}, this.#head(), el("tbody"));
    for (const line of this.#lines(0, rows)) copy.tBodies[0].append(line);
    Object.assign(this, before);
    for (const gap of copy.querySelectorAll(":is(th, td)[aria-hidden]")) gap.remove();
    return copy;
  }

  // ---- what is visible ----

  #visibleRows() {
    const first = Math.floor(this.place.scrollTop / this.height);
    const last = Math.ceil((this.place.scrollTop + innerHeight) / this.height); // its place may grow with the table
    return [Math.max(0, first), Math.min(this.rows.length, last)];
  }

  #visibleColumns() {
    if (!this.isWide) return [0, this.columns.length];
    if (!this.width) return [0, Math.min(this.columns.length, 2 * COLUMNS_BESIDE)];
    const first = Math.floor(this.place.scrollLeft / this.width);
    return [Math.max(0, first), Math.min(this.columns.length, first + Math.ceil(this.place.clientWidth / this.width))];
  }

  #covers() {
    const [[top, bottom], [left, right]] = [this.#visibleRows(), this.#visibleColumns()];
    return top >= this.top && bottom <= this.bottom && left >= this.left && right <= this.right;
  }

  #draw() {
    const hadFocus = this.place.contains(document.activeElement);
    const [[top, bottom], [left, right]] = [this.#visibleRows(), this.#visibleColumns()];
    this.top = this.isWhole ? 0 : Math.max(0, top - ROWS_BESIDE);
    this.bottom = Math.min(this.rows.length, bottom + ROWS_BESIDE);
    this.left = this.isWide ? Math.max(0, left - COLUMNS_BESIDE) : 0;
    this.right = this.isWide ? Math.min(this.columns.length, right + COLUMNS_BESIDE) : right;
    const body = el("tbody", {}, this.#space(this.top), this.#lines(this.top, this.bottom), this.#space(this.rows.length - this.bottom));
    const before = this.table;
    this.table = el("table", { role: "grid", "aria-label": this.caption, "aria-rowcount": this.rows.length + 1, "aria-colcount": this.columns.length + 1 }, this.#head(), body);
    if (before) before.replaceWith(this.table);
    else this.place.replaceChildren(this.table);
    this.#measure();
    this.#complete();
    this.#mark();
    if (hadFocus) this.#cell(this.#row, this.#column)?.focus({ preventScroll: true });
  }

  #lines(from, to) {
    return this.rows.slice(from, to).map((row, at) => this.#line(row, from + at));
  }

  // Stands for rows that are not there.
  #space(rows) {
    if (!rows) return null;
    const line = el("tr", { "aria-hidden": "true", "data-space": "" }, el("td"));
    line.style.height = `${rows * this.height}px`;
    return line;
  }

  // Rows have one height. Columns get the width of the widest, where those that are not there need one.
  #measure() {
    const height = this.table.querySelector("tr[data-line]")?.getBoundingClientRect().height;
    if (height && height !== this.height) {
      this.height = height;
      this.#draw();
    } else if (this.isWide) {
      const widest = Math.max(...[...this.table.querySelectorAll("tr[data-line] td:not([aria-hidden])")].map((cell) => cell.offsetWidth));
      if (widest <= this.width) return;
      this.width = widest;
      this.#draw();
    }
  }

  // Adds the other rows of a table that is there as a whole, some at a time.
  #complete() {
    cancelLater(this.later);
    if (!this.isWhole || this.bottom === this.rows.length) return;
    this.later = later(() => {
      const space = this.table.querySelector("tr[data-space]");
      const end = Math.min(this.rows.length, this.bottom + Math.ceil(CELLS_AT_ONCE / Math.max(1, this.columns.length)));
      space.before(...this.#lines(this.bottom, end));
      this.bottom = end;
      const rest = this.#space(this.rows.length - end);
      if (rest) space.replaceWith(rest);
      else space.remove();
      this.#complete();
    });
  }

  get caption() {
    const names = (list) => list.map((name) => this.fields.get(name).caption).join(", ");
    const by = names([...this.layout.rows, ...this.layout.columns]);
    return by ? say("{values} by {levels}", { values: names(this.layout.values), levels: by }) : names(this.layout.values);
  }

  // ---- headings ----

  #head() {
    const { columns: levels, values, rows } = this.layout;
    const hasMeasures = values.length > 1 || !levels.length;
    const lines = Array.from({ length: levels.length + (hasMeasures ? 1 : 0) }, () => el("tr"));
    const corner = el("th", { scope: "col", rowspan: lines.length, class: "corner", "data-c": -1, "aria-sort": this.#direction(null) });
    if (!hasMeasures) corner.append(el("span", { class: "what" }, this.fields.get(values[0]).caption));
    corner.append(el("span", {}, captionOfLevels(rows, this.fields) || (hasMeasures ? "" : say("All"))));
    this.#reach(corner, -1, -1);
    lines[0].append(corner);
    const space = (columns) => {
      if (columns) lines[0].append(this.#gap("th", columns, lines.length));
    };
    space(this.left);
    for (let at = this.left; at < this.right; at += 1) {
      const { member, measure } = this.columns[at];
      const isFirst = at === this.left || this.columns[at - 1].member !== member;
      for (let level = 0; level < levels.length && isFirst; level += 1) this.#headOfMember(lines[level], at, level, hasMeasures);
      if (hasMeasures) {
        const head = el("th", { scope: "col", class: member.depth < levels.length ? "total" : null }, this.#measureName(values[measure]));
        const { length } = head.textContent;
        if (length > 2 * LONG_NAME) head.style.minWidth = `${Math.min(60, length / 3)}ch`; // or its lines would hide the rows
        lines.at(-1).append(this.#sortable(head, at));
      }
    }
    space(this.columns.length - this.right);
    return el("thead", {}, lines);
  }

  // A share beside its measure needs no other name than that of a share.
  #measureName(name) {
    const { caption, derived } = this.fields.get(name);
    return derived && this.layout.values.includes(baseOf(name)) ? derived : caption;
  }

  #headOfMember(line, at, level, hasMeasures) {
    const { columns: levels } = this.layout;
    const { member } = this.columns[at];
    if (member.depth < level) return; // the total above covers this line
    const isTotal = member.depth === level;
    const shown = isTotal ? member : ancestor(member, level + 1);
    if (!isTotal && at > this.left && ancestor(this.columns[at - 1].member, level + 1) === shown) return;
    let end = at + 1;
    while (end < this.right && (isTotal ? this.columns[end].member === member : ancestor(this.columns[end].member, level + 1) === shown)) end += 1;
    const head = el("th", {
      scope: end - at > 1 ? "colgroup" : "col",
      colspan: end - at > 1 ? end - at : null,
      rowspan: isTotal && levels.length - level > 1 ? levels.length - level : null,
      class: isTotal ? "total" : shown.member === null ? "missing" : null,
    }, isTotal ? say("Total") : nameInOutline(shown, this.name[1][level](shown.member)));
    const isLast = isTotal || level === levels.length - 1;
    if (!isTotal && this.grid.marks?.isMarked("columns", shown)) head.classList.add("incomplete");
    if (!isTotal) head.dataset.path = JSON.stringify(shown.path);
    line.append(!hasMeasures && isLast ? this.#sortable(head, at) : head);
  }

  #sortable(head, at) {
    head.dataset.c = at;
    head.setAttribute("aria-sort", this.#direction(this.columns[at]));
    this.#reach(head, -1, at);
    return head;
  }

  #direction(column) {
    const { sort, values } = this.layout;
    const isIt = column ? sort && sort.by === values[column.measure] && JSON.stringify(sort.at ?? []) === JSON.stringify(column.member.path) : sort && sort.by === null;
    return isIt ? (sort.descending ? "descending" : "ascending") : "none";
  }

  // ---- rows ----

  #line({ row, isOpen, hasMembers, isMore, isBlank, others }, at) {
    const depth = (row.indent ?? row.depth) + (isMore ? 1 : 0);
    const line = el("tr", { "data-line": at, "aria-rowindex": at + 2, class: row.depth === 0 && !isMore ? "total" : hasMembers ? "group" : null });
    const head = el("th", { scope: "row", class: `depth-${Math.min(depth, 9)}` });
    if (isMore) {
      head.append(el("span", { class: "more" }, others ? say("Others") : say("More \u2026")));
      head.title = say("Show these rows");
      if (!others) head.colSpan = this.right - this.left + 1;
      this.#reach(head, at, -1);
      line.append(head);
      return others ? this.#values(line, others, at) : line;
    }
    if (hasMembers) {
      head.setAttribute("aria-expanded", isOpen);
      head.append(el("span", { class: "toggle", "aria-hidden": "true" }, isOpen ? "\u25be" : "\u25b8"));
    }
    const name = this.rowName(row);
    head.append(row.depth && row.member === null ? el("span", { class: "missing" }, name) : name === "" ? el("span", { class: "missing" }, say("(empty)")) : this.#label(name));
    if (this.grid.marks?.isMarked("rows", row)) head.classList.add("incomplete");
    if (name.length > LONG_NAME) head.title = name;
    this.#reach(head, at, -1);
    line.append(head);
    return this.#values(line, row, at, isBlank);
  }

  #label(name) {
    if (name.length <= LONG_NAME) return name;
    this.splitName ??= makeSplitter(this.rows.map(({ row }) => this.rowName(row)));
    return drawLabel(this.splitName(name));
  }

  #values(line, row, at, isBlank) {
    if (this.left) line.append(this.#gap("td", this.left));
    for (let column = this.left; column < this.right; column += 1) line.append(this.#value(row, column, at, isBlank));
    if (this.right < this.columns.length) line.append(this.#gap("td", this.columns.length - this.right));
    return line;
  }

  #value(row, at, line, isBlank) {
    const column = this.columns[at];
    const value = isBlank ? null : this.grid.value(row, column);
    const cell = document.createElement("td");
    const drawVector = this.drawVector[column.measure];
    if (!this.numeric[column.measure] && !drawVector) cell.className = "text";
    if (drawVector && value) cell.append(drawVector(value));
    else if (value !== undefined && value !== null) {
      cell.textContent = this.write[column.measure](value);
      if (this.changes[column.measure] && /[1-9]/.test(cell.textContent)) cell.className = `${Number(value) > 0 ? "rise" : "fall"}${Number(value) > 0 === this.isLowerBetter[column.measure] ? " worse" : ""}`;
      this.stylers[column.measure]?.(cell, row, column, Number(value));
    }
    if (column.member.depth < this.layout.columns.length) cell.classList.add("total");
    if (this.isWide && this.width) cell.style.minWidth = `${this.width}px`;
    this.#reach(cell, line, at);
    return cell;
  }

  // Stands for columns that are not there.
  #gap(tag, columns, rowspan = null) {
    const cell = el(tag, { "aria-hidden": "true", rowspan });
    cell.style.minWidth = `${columns * this.width}px`;
    return cell;
  }

  // ---- mouse and keyboard ----

  // Tab reaches one cell of the table; the arrow keys go to the others.
  #reach(cell, row, column) {
    if (row === this.#row && column === this.#column) cell.tabIndex = 0;
  }

  #cell(row, column) {
    if (!this.table) return null;
    if (row < 0) return this.table.tHead.querySelector(`[data-c="${column}"]`);
    const line = this.table.tBodies[0].rows[row - this.top + (this.top ? 1 : 0)];
    return line?.cells[column < 0 ? 0 : column - this.left + (this.left ? 2 : 1)] ?? line?.cells[0];
  }

  // Returns the row and column of an element, null if it is in none.
  #placeOf(target) {
    const [cell, line] = [target.closest("th, td"), target.closest("tr[data-line]")];
    if (!cell || cell.ariaHidden) return null;
    if (line) return [Number(line.dataset.line), cell.tagName === "TH" ? -1 : cell.cellIndex - (this.left ? 2 : 1) + this.left];
    return cell.dataset.c === undefined ? null : [-1, Number(cell.dataset.c)];
  }

  #activate(place, target = null) {
    const head = target?.closest?.(this.#isTouched ? "[data-path]" : "[data-path]:not([data-c])");
    if (head) this.#ask(head, null);
    if (head || !place) return;
    const [row, column] = place;
    this.#go(row, column);
    if (row < 0) return this.act.sort(column < 0 ? null : this.columns[column]);
    const { row: line, hasMembers, isMore } = this.rows[row];
    if (isMore) this.act.more(line);
    else if (column < 0 && hasMembers && (line.depth === 0 || target?.matches?.(".toggle"))) this.act.toggle(line);
    else this.#ask(this.#cell(row, column), place);
  }

  // Opens the menu of a number or a member, and returns whether it has one.
  #ask(cell, place) {
    const { path, c: at } = cell.dataset;
    if (path) this.act.member(cell, "columns", JSON.parse(path), at ? [["Sort by this column", () => this.act.sort(this.columns[at])]] : []);
    if (path || !place || place[0] < 0) return Boolean(path);
    const [row, column] = place;
    const { row: line, hasMembers, isOpen, isMore } = this.rows[row];
    if (isMore || (column < 0 && !line.depth)) return false;
    if (column >= 0) this.act.cell(cell, line, this.columns[column]);
    else this.act.member(cell, "rows", line.path, hasMembers ? [[isOpen ? "Collapse this group" : "Expand this group", () => this.act.toggle(line)]] : []);
    return true;
  }

  #press(event) {
    const place = this.#placeOf(event.target);
    if (!place || event.altKey || event.metaKey) return;
    const [row, column] = place;
    const [lastRow, lastColumn] = [this.rows.length - 1, this.columns.length - 1];
    const page = Math.max(1, Math.floor(this.place.clientHeight / event.target.offsetHeight) - 2);
    const to = {
      ArrowUp: [row - 1, column], ArrowDown: [row + 1, column], ArrowLeft: [row, column - 1], ArrowRight: [row, column + 1],
      Home: [event.ctrlKey ? 0 : row, -1], End: [event.ctrlKey ? lastRow : row, lastColumn],
      PageUp: [Math.max(0, row - page), column], PageDown: [row + page, column],
    }[event.key];
    if (to) {
      event.preventDefault();
      this.#corner = event.shiftKey ? (this.#corner ?? place) : null;
      this.#go(Math.max(-1, Math.min(lastRow, to[0])), Math.max(-1, Math.min(lastColumn, to[1])));
      this.#cell(this.#row, this.#column)?.focus({ preventScroll: true });
    } else if (event.key === "Enter" || event.key === " ") {
      event.preventDefault();
      this.#activate(place);
    }
  }

  // Drawing a mouse over cells selects them, and so do the arrow keys with Shift.
  #select(event) {
    const place = this.#placeOf(event.target);
    this.#isTouched = event.pointerType === "touch";
    if (!place || event.pointerType !== "mouse" || event.button) return;
    const from = event.shiftKey ? (this.#corner ?? [this.#row, this.#column]) : place;
    const extend = ({ target }) => {
      const to = target.closest && this.place.contains(target) ? this.#placeOf(target) : null;
      if (!to || (String(to) === String([this.#row, this.#column]) && this.#corner)) return;
      this.#corner = String(to) === String(from) ? null : from;
      this.#go(...to);
      this.#cell(...to)?.focus({ preventScroll: true });
    };
    this.#corner = null;
    this.#mark();
    if (event.shiftKey) extend(event);
    const ended = new AbortController();
    addEventListener("pointermove", (each) => each.buttons && extend(each), ended);
    addEventListener("pointerup", () => ended.abort(), { once: true });
  }

  // The selected cells: [first row, last row, first column, last column].
  get #selected() {
    const [row, column] = this.#corner ?? [this.#row, this.#column];
    return [Math.min(row, this.#row), Math.max(row, this.#row), Math.min(column, this.#column), Math.max(column, this.#column)];
  }

  #mark() {
    for (const cell of this.place.querySelectorAll("[aria-selected]")) cell.removeAttribute("aria-selected");
    if (!this.#corner) return;
    const [top, bottom, left, right] = this.#selected;
    for (let row = Math.max(top, this.top); row <= Math.min(bottom, this.bottom - 1); row += 1) {
      for (let column = left < 0 ? -1 : Math.max(left, this.left); column <= Math.min(right, this.right - 1); column += 1) this.#cell(row, column)?.setAttribute("aria-selected", "true");
    }
  }

  #copy(event) {
    if (!this.#placeOf(event.target)) return;
    const [top, bottom, left, right] = this.#selected;
    const cell = (at, column) => {
      const line = this.rows[at];
      if (at < 0) return column < 0 ? captionOfLevels(this.layout.rows, this.fields) : this.nameOf(this.columns[column]);
      if (column < 0) return line.isMore ? say("Others") : this.rowName(line.row);
      const row = line.isMore ? line.others : line.row;
      const value = !row || line.isBlank ? null : (this.grid.value(row, this.columns[column]) ?? null);
      return value !== null && this.numeric[this.columns[column].measure] ? { number: value } : value;
    };
    const range = (from, to) => Array.from({ length: to - from + 1 }, (_, at) => from + at);
    putOnClipboard(event, range(top, bottom).map((row) => range(left, right).map((column) => cell(row, column))));
  }

  // The name of a row, as it is shown.
  rowName(row) {
    return row.depth === 0 ? say("Total") : nameInOutline(row, this.name[0][row.depth - 1](row.member));
  }

  // The name of a column: its members and its measure.
  nameOf({ member, measure }) {
    const { columns, values } = this.layout;
    const path = [...namesOf(member, (each, level) => this.name[1][level](each)), ...(member.depth < columns.length ? [say("Total")] : [])];
    return [...path, ...(values.length > 1 || !columns.length ? [this.fields.get(values[measure]).caption] : [])].join(" \u203a ");
  }

  #go(row, column) {
    const before = this.#cell(this.#row, this.#column);
    [this.#row, this.#column] = [row, column];
    if (row >= 0 && (row < this.top || row >= this.bottom)) this.place.scrollTop = row * this.height;
    if (this.isWide && column >= 0 && (column < this.left || column >= this.right)) this.place.scrollLeft = column * this.width;
    if (!this.#covers()) this.#draw();
    const cell = this.#cell(row, column);
    cell?.setAttribute("tabindex", "0");
    if (before !== cell) before?.removeAttribute("tabindex"); // a cell without it loses the focus
    cell?.scrollIntoView({ block: "nearest", inline: "nearest" });
    this.#mark();
  }
}

const later = window.requestIdleCallback ?? ((act) => setTimeout(act, 20));
const cancelLater = window.cancelIdleCallback ?? clearTimeout;

const ancestor = (member, depth) => {
  let found = member;
  while (found && found.depth > depth) found = found.parent;
  return found?.depth === depth ? found : null;
};

