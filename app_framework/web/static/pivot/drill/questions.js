// The questions that follow a number or a member: its rows, only this one, all others, split by something else.
import { isTime } from "../model/derived.js";
import { openMenu } from "../dom.js";
import { nameOf } from "../model/format.js";
import { withFilter } from "../model/layout.js";

const UNSORTED = { sort: null, toggled: [], depth: null, top: null, totals: true };

// The members of a row and a column by level.
export const membersOf = ({ rows, columns }, row, column) => Object.fromEntries([
  ...(row?.path ?? []).map((member, at) => [rows[at], member]),
  ...(column?.member.path ?? []).map((member, at) => [columns[at], member]),
]);

export class Questions {
  // `act` has change(layout), say(text), showRows(row, column) and explain(measure, from, to, where).
  constructor(cube, table, act) {
    Object.assign(this, { cube, table, act });
  }

  #name(level, member) {
    return nameOf(this.cube.fields.get(level), member);
  }

  #names(members) {
    return Object.entries(members).map(([level, member]) => this.#name(level, member)).join(", ");
  }

  // The menu of a number.
  ofCell(cell, row, column) {
    const { layout } = this.table;
    const members = membersOf(layout, row, column);
    const measure = layout.values[column.measure];
    const choices = [["Show rows", () => this.act.showRows(row, column)]];
    if (Object.keys(members).length) choices.push([`Keep only ${this.#names(members)}`, () => this.#keep(members)]);
    choices.push(["Split by\u2026", () => this.#split(cell, members)]);
    const isMoment = Object.keys(members).some((level) => isTime(this.cube.fields.get(level)));
    if (isMoment && this.cube.fields.hasPlain(measure)) choices.push([`Why did it change since\u2026`, () => this.#since(cell, measure, members)]);
    choices.push(["Verify this number", () => this.act.prove(row, column)]);
    openMenu(cell, "This number", choices);
  }

  // The menu of a member of the rows or columns. `more` are choices that its place adds.
  ofMember(cell, place, path, more = []) {
    const { layout } = this.table;
    const levels = layout[place];
    const level = levels[path.length - 1];
    const members = Object.fromEntries(path.map((member, at) => [levels[at], member]));
    const name = this.#name(level, path.at(-1));
    openMenu(cell, name, [
      ...more,
      [`Keep only ${name}`, () => this.#keep(members)],
      [`Exclude ${name}`, () => this.#leaveOut(level, path.at(-1))],
      ["Split by\u2026", () => this.#split(cell, members)],
      [`Compare with\u2026`, () => this.#compare(cell, place, path)],
    ]);
  }

  #keep(members) {
    const kept = Object.entries(members).reduce((layout, [level, member]) => withFilter(layout, level, member), this.table.layout);
    this.act.change({ ...kept, toggled: [] });
  }

  #leaveOut(level, member) {
    const { layout } = this.table;
    const { [level]: before } = layout.where;
    const isSame = (each) => JSON.stringify(each) === JSON.stringify(member);
    if (before === undefined) return this.act.change(withFilter(layout, level, { not: [member] }));
    if (Array.isArray(before)) return this.act.change(withFilter(layout, level, before.filter((each) => !isSame(each))));
    if (typeof before === "object" && before !== null && "not" in before) return this.act.change(withFilter(layout, level, { not: [...[before.not].flat(), member] }));
    return this.act.say(`${this.cube.fields.get(level).caption} is already filtered. Change its filter to exclude ${this.#name(level, member)}.`);
  }

  #split(cell, members) {
    const { layout } = this.table;
    const levels = [...this.cube.fields.values()].filter(({ role, visible, name }) => role === "level" && visible && !(name in members));
    const split = (level) => () => this.act.change({ ...layout, ...UNSORTED, rows: [level], columns: layout.columns.filter((each) => !(each in members) && each !== level), where: { ...layout.where, ...members }, sort: { by: layout.values[0], at: [], descending: true } });
    openMenu(cell, "Split by", levels.map(({ caption, name }) => [caption, split(name)]));
  }

  // The other members of a level beside a member, as the table shows them.
  #others(place, path) {
    const root = this.table.grid[place];
    const parent = path.slice(0, -1).reduce((found, member) => found.children.get(member), root);
    return [...parent.children.keys()].filter((member) => member !== path.at(-1));
  }

  #compare(cell, place, path) {
    const { layout } = this.table;
    const levels = layout[place];
    const level = levels[path.length - 1];
    const above = Object.fromEntries(path.slice(0, -1).map((member, at) => [levels[at], member]));
    const compare = (other) => () => {
      const plain = layout.values.filter((name) => this.cube.fields.hasPlain(name));
      const base = JSON.stringify({ ...above, [level]: other });
      const values = plain.flatMap((name) => [name, `${name}~from:${base}`, `${name}~change:${base}`]);
      this.act.change({ ...layout, ...UNSORTED, values, where: { ...layout.where, ...above, [level]: [other, path.at(-1)] } });
    };
    openMenu(cell, `Compare ${this.#name(level, path.at(-1))} with`, this.#others(place, path).map((member) => [this.#name(level, member), compare(member)]));
  }

  // Offers the other times of the table. Several levels can say one time, such as year and month.
  #since(cell, measure, members) {
    const { layout, grid } = this.table;
    const isTimed = (level) => level in members && isTime(this.cube.fields.get(level));
    const place = ["rows", "columns"].find((each) => layout[each].some(isTimed));
    const levels = layout[place].slice(0, layout[place].findLastIndex(isTimed) + 1);
    const times = levels.filter(isTimed);
    const timeOf = (found) => Object.fromEntries(times.map((level) => [level, found[level]]));
    const others = Object.fromEntries(Object.entries(members).filter(([level]) => !times.includes(level)));
    const pathsOf = (member, depth) => (depth ? [...member.children.values()].flatMap((each) => pathsOf(each, depth - 1)) : [member.path]);
    const known = pathsOf(grid[place], levels.length).map((path) => Object.fromEntries(levels.map((level, at) => [level, path[at]])));
    const before = known.filter((each) => levels.every((level) => times.includes(level) || each[level] === members[level]) && times.some((level) => each[level] !== members[level]));
    if (!before.length) return this.act.say("There is no other time in this table to compare with.");
    openMenu(cell, "Since", before.map((each) => [this.#names(timeOf(each)), () => this.act.explain(measure, timeOf(each), timeOf(members), { ...layout.where, ...others })]));
    return undefined;
  }
}
