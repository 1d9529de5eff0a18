// Arranges the answers of the node as rows and columns. It adds nothing up: every cell and total is a row of an answer,
// or the difference of two.
import { BRANCH, MASTER } from "../model/branches.js";
import { Fields, versusBranchOf, versusOf } from "../model/derived.js";
import { lacksDays } from "../model/fields.js";
import { compare, isNumeric, subtract } from "../model/format.js";
import { markOutline, membersBelow } from "../tree/outline.js";
import { RefusedError } from "./queries.js";
import { levelsIn } from "./scope.js";
import { say } from "../model/language.js";

class Member {
  constructor(member, parent) {
    this.member = member;
    this.parent = parent;
    this.depth = parent ? parent.depth + 1 : 0;
    this.children = new Map();
    this.cells = []; // by the slot of a column; the row of an answer that has its measures
  }

  child(member, create) {
    let found = this.children.get(member);
    if (!found) {
      found = create(member, this);
      if (found) this.children.set(member, found);
    }
    return found;
  }

  get path() {
    return this.parent ? [...this.parent.path, this.member] : [];
  }
}

// Beside a level of elements, each array is one of its numbers.
const withElements = (fields) => new Fields([...fields].map(([name, field]) => [name, field.type?.endsWith("[]") ? { ...field, type: field.type.slice(0, -2) } : field]));

export class Grid {
  // `queries` are those of `queriesOf`, `answers` theirs; the next argument is what `measuresOf` returns.
  constructor(layout, queries, answers, { names, places }, fields) {
    this.layout = layout;
    this.fields = levelsIn(layout).some((name) => fields.get(name)?.elements) ? withElements(fields) : fields;
    this.versus = layout.values.map(versusOf);
    this.versusBranch = layout.values.map((name) => versusBranchOf(name, fields));
    this.earlier = null; // the grid of the period that this one is compared with
    this.marks = null; // its `PeriodMarks`, if it has periods
    this.ranking = null; // of a top list, see top.js
    this.isOrdered = Boolean(queries[0].query.order); // by the node
    this.measures = layout.values.length;
    this.places = places;
    this.queried = names.length;
    this.rows = new Member(null, null);
    this.columns = new Member(null, null);
    this.slots = 0;
    this.#slot(this.columns);
    queries.forEach((each, at) => this.#take(each, answers[at], at));
    const read = Object.keys(answers[0].versions ?? {}).map((key) => key.split("@")[1] ?? MASTER);
    const lacking = this.versusBranch.find((each) => each && read.length && !read.includes(each.members[BRANCH]));
    if (lacking) throw new RefusedError({ detail: `The table compares with branch ${lacking.members[BRANCH]}, but does not show it. Add it to the filter, or remove the comparison.` }, 0);
  }

  #slot(column) {
    column.slot = this.slots;
    this.slots += 1;
    return column;
  }

  #take({ query, depth }, { rows, grouping }, at) {
    const { rows: levels, columns } = this.layout;
    const onlyOrder = depth === null;
    const above = onlyOrder ? 0 : depth;
    const length = query.levels.length - (onlyOrder ? columns.length : above);
    // A filter by a measure left rows out of the first answer, which the others have.
    const isFiltered = Object.keys(this.layout.having).length > 0 && at > 0;
    const [newRow, newColumn] = [(member, parent) => (isFiltered ? null : new Member(member, parent)), (member, parent) => this.#slot(new Member(member, parent))];
    const whole = query.levels.length;
    for (let place = 0; place < rows.length; place += 1) {
      const row = rows[place];
      const shown = grouping?.[place] ? whole - bits(grouping[place]) : whole;
      if (shown < above) continue; // a total of the columns, which another query has
      let column = this.columns;
      for (let level = 0; level < above; level += 1) column = column.child(row[level], newColumn);
      let line = this.rows;
      for (let level = above; line && level < Math.min(shown, above + length); level += 1) line = line.child(row[level], newRow);
      if (onlyOrder || !line) continue;
      if (line.cells[column.slot]) {
        const name = [...columns, ...levels].find((_, level) => row[level] === null) ?? query.levels[0];
        throw new RefusedError({ detail: say("Several members of {level} look the same here, such as missing and not a number. Leave {level} out, or filter it.", { level: name }) }, 0);
      }
      line.cells[column.slot] = row;
      column.isAnswered = true;
    }
  }

  // Links each row and column with its partner in the grid of an earlier period. A period with a range also gets those that
  // have numbers only there, so that a lost customer is seen. Without a range, only times have partners.
  // `hasOwnHints` says that the earlier period needs a level that the later one does not, such as days.
  compareWith(earlier, hasOwnHints) {
    this.earlier = earlier;
    this.hasEarlierHints = hasOwnHints;
    const [{ period }, { where, only, moved }] = [this.layout, earlier.layout];
    const link = (member, partner, levels, create) => {
      member.partner = partner;
      member.hasTime = member.parent?.hasTime || moved.includes(levels[member.depth - 1]);
      const known = [...member.children.keys()];
      for (const [key, each] of partner.children) {
        if (key === null && moved.includes(levels[member.depth])) continue; // days that the later month lacks
        const found = member.child(key, (...place) => (period.range ? create(...place, each) : null));
        if (found) link(found, each, levels, create);
      }
      if (member.children.size > known.length) restoreOrder(member, known, earlier.fields.get(levels[member.depth]));
    };
    const isFiltered = Object.keys(this.layout.having).length > 0;
    link(this.rows, earlier.rows, earlier.layout.rows, (member, parent) => (isFiltered ? null : new Member(member, parent)));
    link(this.columns, earlier.columns, earlier.layout.columns, (member, parent, { isAnswered }) => Object.assign(this.#slot(new Member(member, parent)), { isAnswered }));
    this.rows.hasTime = Boolean(period.range) || [where, ...only].flatMap(Object.keys).some((level) => moved.includes(level));
  }

  // The columns from left to right, a total before its members: [{member, measure}]. `comparisons` has the members with which
  // each value compares, or null; such a value has no column of its own there, and none in totals.
  shownColumns({ totals }, comparisons) {
    const { columns } = this.layout;
    const compares = comparisons.map((members) => {
      const level = members ? columns.indexOf(Object.keys(members).at(-1)) : -1;
      return level < 0 ? () => true : (path) => path.length > level && columns.some((name, at) => Object.hasOwn(members, name) && path[at] !== members[name]);
    });
    const found = [];
    markOutline(this.columns, columns, this.fields);
    const add = (node) => {
      const member = node.last ?? node;
      const isShown = member.isAnswered && (totals || !member.children.size);
      for (let measure = 0; isShown && measure < this.measures; measure += 1) if (compares[measure](member.path)) found.push({ member, measure });
      membersBelow(member, this.layout, this.queried).forEach(add);
    };
    add(this.columns);
    return found;
  }

  value(row, column) {
    if (this.versusBranch[column.measure]) return this.#compareWithBranch(row, column);
    const versus = this.versus[column.measure];
    if (!versus) return this.#own(row, column);
    const earlier = this.earlierCell(row, column);
    if (!this.rows.hasTime && !earlier) return undefined;
    if (this.hasEarlierHints && lacksDays(this.fields.get(versus.base), this.fields)) return null;
    const [now, before] = [this.#own(row, column) ?? null, (earlier && this.earlier.value(...earlier)) ?? null];
    if (versus.kind === "before") return before;
    if (!this.marks.isComparable(row, column.member)) return null;
    return this.#change(versus.base, now, before, versus.kind !== "delta");
  }

  #compareWithBranch(row, column) {
    const { base, kind, members } = this.versusBranch[column.measure];
    const { rows, columns, having } = this.layout;
    if (![...rows.slice(0, row.depth), ...columns.slice(0, column.member.depth)].includes(BRANCH)) return undefined;
    const find = (root, levels, { path }) => path.reduce((parent, member, at) => parent?.children.get(Object.hasOwn(members, levels[at]) ? members[levels[at]] : member), root);
    const [line, member] = [find(this.rows, rows, row), find(this.columns, columns, column.member)];
    if (!line && Object.keys(having).length) return null; // it may have rows that the filter left out
    const values = [this.#own(row, column), line && member && this.#own(line, { ...column, member })];
    if (values.includes(null)) return null; // the cell has rows, and its value is unknown
    return this.#change(base, values[0] ?? null, values[1] ?? null, kind === "change");
  }

  #change(base, now, before, isRelative) {
    // A sum without rows is 0, a mean without rows is none.
    if (this.fields.get(base).additive ? now === null && before === null : now === null || before === null) return null;
    const change = subtract(now ?? 0, before ?? 0);
    return !isRelative ? change : Number(before) ? Number(change) / Math.abs(Number(before)) : null;
  }

  // Returns the row and the column of the earlier period for a cell that compares; null if there are none.
  earlierCell(row, { member, measure }) {
    if (!row.partner || !member.partner || !(this.rows.hasTime || row.hasTime || member.hasTime)) return null;
    return [row.partner, { member: member.partner, measure: this.earlier.layout.values.indexOf(this.versus[measure].base) }];
  }

  #own(row, { member, measure }) {
    const cells = row.cells[member.slot];
    const place = this.places[measure][row.depth];
    return cells === undefined || place === null ? undefined : cells[cells.length - this.queried + place];
  }

  // Adds the numbers that the hidden rows of a group have together, in a column with a path.
  addOthers(group, path, values) {
    group.others ??= new Member(null, group);
    const cells = new Array(this.queried).fill(null);
    values.forEach((value, measure) => (cells[this.places[measure][group.others.depth]] = value));
    const column = this.#column(path);
    if (column) group.others.cells[column.slot] = cells;
  }

  // Returns the rows from top to bottom, a total before its members: [{row, isOpen, isMore, isBlank}]. An `isMore` row stands
  // for those of a group that are not among its top N, and an `isBlank` one is the name of a group without its total.
  shownRows(layout) {
    const [toggled, opened] = [layout.toggled, layout.opened].map((paths) => new Set(paths.map((path) => JSON.stringify(path))));
    const order = this.ranking?.order ?? this.#order(layout);
    const found = [];
    markOutline(this.rows, this.layout.rows, this.fields);
    const add = (row) => {
      const [group, below] = [row.last ?? row, membersBelow(row, layout, this.queried)];
      const hasMembers = below.length > 0;
      const hasTotal = row.cells.length > 0 || row.partner?.cells.length > 0; // a slicing level has none
      const isOpen = hasMembers && (!hasTotal || (layout.depth === null || row.depth < layout.depth) !== toggled.has(JSON.stringify(row.path)));
      const isBlank = !layout.totals && isOpen;
      if (row.depth || (hasTotal && !isBlank)) found.push({ row, isOpen, isBlank, hasMembers: hasMembers && hasTotal });
      if (!isOpen) return;
      const members = order(below);
      const kept = layout.top === null || opened.has(JSON.stringify(group.path)) ? members : members.slice(0, layout.top);
      kept.forEach(add);
      if (kept.length < members.length) found.push({ row: group, isMore: true, others: group.others });
    };
    add(this.rows);
    return found;
  }

  // Returns the sentences about its ranking and its periods.
  listNotes(options) {
    return [this.ranking?.note, ...(this.marks?.listNotes(options) ?? [])].filter(Boolean);
  }

  #order({ sort }) {
    if (!sort) return (rows) => rows;
    const turn = sort.descending ? -1 : 1;
    if (sort.by === null) return (rows) => (sort.descending && !this.isOrdered ? [...rows.filter(({ member }) => member !== null).reverse(), ...rows.filter(({ member }) => member === null)] : rows);
    const column = { member: this.#column(sort.at ?? []), measure: this.layout.values.indexOf(sort.by) };
    if (!column.member || column.measure < 0) return (rows) => rows;
    const numeric = isNumeric(this.fields.get(sort.by).type);
    const key = (row) => this.value(row, column) ?? null;
    // A missing value is last in both directions; equal rows stay in the order of the model.
    return (rows) => rows.map((row) => [key(row), row]).sort(([a], [b]) => (a === null || b === null ? (a === null) - (b === null) : turn * compare(a, b, numeric))).map(([, row]) => row);
  }

  #column(path) {
    return path.reduce((column, member) => column?.children.get(member), this.columns);
  }
}

// Members that were added go to their place if the others are in ascending order. Only the node knows other orders.
const restoreOrder = (parent, known, { type }) => {
  const order = (a, b) => (a === null || b === null ? (a === null) - (b === null) : compare(a, b, isNumeric(type)));
  if (known.every((member, at) => !at || order(known[at - 1], member) < 0)) parent.children = new Map([...parent.children].sort(([a], [b]) => order(a, b)));
};

const bits = (number) => {
  let count = 0;
  for (let rest = number; rest > 0; rest = Math.floor(rest / 2)) count += rest % 2;
  return count;
};
