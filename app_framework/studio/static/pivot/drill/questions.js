// The questions that follow a number or a member: its rows, only this one, all others, split by something else.
import { openMenu } from "../dom.js";
import { BRANCH, MASTER } from "../model/branches.js";
import { baseOf, comparisonOf, isTime, versusBranchOf, versusOf } from "../model/derived.js";
import { entryOf } from "../model/entries.js";
import { isNumeric, nameOf, nameOfMembers, writeDays, writerOf } from "../model/format.js";
import { addComparedBranches, dropLostDifferences, toOneBranch } from "../model/scenario.js";
import { withoutComparison } from "../period/comparison.js";
import { COMPARISONS, dateOf, filterOf } from "../period/period.js";
import { askForPlan } from "../period/plan.js";
import { cohortsIn, levelsIn, scopeOf } from "../query/scope.js";
import { Cell, membersOf, narrow } from "./cell.js";
import { askForSameDays, neighboursOf } from "./neighbours.js";

const UNSORTED = { sort: null, toggled: [], opened: [], depth: null, top: null, totals: true };
const without = (members, levels) => Object.fromEntries(Object.entries(members).filter(([level]) => !levels.includes(level)));

export class Questions {
  // `act` has change(layout), say(text), versions(), showRows(cell, cube), prove(cell) and explain(number, question), see change.js.
  // For a user who may plan, it also has editRows(cell, cube, place).
  constructor(cube, table, act) {
    Object.assign(this, { cube, table, act });
  }

  get #layout() {
    return withoutComparison(this.table.layout);
  }

  #names(members) {
    return nameOfMembers(this.cube.fields, members);
  }

  // The menu of a number.
  ofCell(place, row, column) {
    const cell = new Cell(this.cube, this.table.grid, row, column, this.act.versions());
    const { members, source, value } = cell;
    const since = this.#earlierTimes(cell);
    const parts = cell.measure.parts?.length ? cell.measure.parts : [this.cube.name];
    openMenu(place, "This number", [
      ...(source ? parts.map((part) => [parts.length > 1 ? `Show rows of ${part}` : "Show rows", () => this.act.showRows(cell, part)]) : []),
      ...(source && this.act.editRows ? parts.map((part) => [parts.length > 1 ? `Edit rows of ${part} in a scenario\u2026` : "Edit rows in a scenario\u2026", () => this.act.editRows(cell, part, place)]) : []),
      Object.keys(members).length > 0 && [`Keep only ${this.#names(members)}`, () => this.#keep(members)],
      ["Split by\u2026", () => this.#split(place, members, value)],
      since && ["Why did it change since\u2026", async () => openMenu(place, "Since", await since())],
      source && !versusOf(source.value) && ["Verify this number", () => this.act.prove(source)],
    ].filter(Boolean), { heading: cell.title });
  }

  // The menu of a member of the rows or columns. `more` are choices that its place adds.
  ofMember(cell, place, path, more = []) {
    const members = membersOf(this.#layout[place], path);
    const level = Object.keys(members).at(-1);
    const name = nameOf(this.cube.fields.get(level), path.at(-1));
    openMenu(cell, name, [
      ...more,
      [`Keep only ${name}`, () => this.#keep(members)],
      [`Exclude ${name}`, () => this.act.change(this.#narrow([{ [level]: { not: [path.at(-1)] } }]))],
      ["Split by\u2026", () => this.#split(cell, members)],
      ["Compare with\u2026", () => this.#compare(cell, place, path)],
    ]);
  }

  // Beside a cohort, a member that is not kept cannot be compared with any more.
  #narrow(alternatives, layout = this.#layout) {
    const isLost = (name) => cohortsIn(layout, this.cube).length > 0 && comparisonOf(name, this.cube.fields);
    const values = [...new Set(layout.values.map((name) => (isLost(name) ? baseOf(name) : name)))];
    return dropLostDifferences(narrow({ ...layout, values }, alternatives, this.cube), this.cube.fields);
  }

  #narrowTo(members) {
    return this.#narrow([addComparedBranches(members, this.#layout, this.cube.fields)]);
  }

  // A filter by a value looks at the total of a row, which other columns no longer add to.
  #keep(members) {
    const { columns, having } = this.#layout;
    this.act.change({ ...this.#narrowTo(members), toggled: [], having: columns.some((level) => Object.hasOwn(members, level)) ? {} : having });
  }

  #split(place, members, value = this.#layout.values[0]) {
    const layout = this.#narrowTo(members);
    const measure = baseOf(value);
    const values = [...(layout.values.includes(measure) ? [] : [measure]), ...layout.values.filter((name) => !/~(previous:|row$)/.test(name))];
    const date = dateOf(this.cube, layout.period)?.name;
    const levels = [...this.cube.fields.values()].filter((field) => field.role === "level" && (field.visible || (field.grain && field.date === date)) && !Object.hasOwn(members, field.name));
    const split = ({ name, grain, ranges }) => () => {
      const others = layout.columns.filter((each) => !Object.hasOwn(members, each) && each !== name);
      // A difference from master needs both branches in the table.
      const isCompared = name !== BRANCH && values.some((each) => versusBranchOf(each, this.cube.fields));
      const columns = isCompared && !others.includes(BRANCH) ? [BRANCH, ...others] : others;
      const at = isCompared && Object.hasOwn(members, BRANCH) ? [members[BRANCH]] : [];
      this.act.change({ ...layout, ...UNSORTED, values, rows: [name], columns, having: {}, all: layout.all.filter((each) => columns.includes(each)), sort: grain || ranges ? null : { by: measure, at, descending: true } });
    };
    const captionOf = ({ caption, grain }) => (grain && this.cube.dates.length === 1 ? `Time by ${grain}` : caption);
    openMenu(place, "Split by", levels.map((level) => [captionOf(level), split(level)]));
  }

  // Returns the number that a row and a column have, as a hint beside a choice.
  #hint(grid, row, member, measure) {
    const { layout } = grid;
    return row && member ? writerOf(grid.fields.get(layout.values[measure]))(grid.value(row, { member, measure })) : "";
  }

  async #compare(cell, place, path) {
    const { grid } = this.table;
    const layout = this.#layout;
    const own = membersOf(layout[place], path);
    const { levels, rank } = neighboursOf(grid, place, path);
    const others = await rank(this.cube);
    const plain = [...new Set(layout.values.map(baseOf))].filter((name) => isNumeric(this.cube.fields.get(name).type));
    if (!plain.length) return this.act.say("Only numbers can be compared. Add a measure with numbers.");
    // Another time may be outside of the filters on its levels, which are then replaced. Cohorts and periods depend on them.
    const isOpen = !layout.period?.range && !cohortsIn(layout, this.cube).length && levelsIn({ where: layout.where, only: layout.only }).every((level) => !isTime(this.cube.fields.get(level)) || (levels.includes(level) && entryOf(layout.where, level)?.relative === undefined));
    const compare = ({ members }) => () => {
      const base = JSON.stringify({ ...own, ...members });
      const values = plain.flatMap((name) => [name, `${name}~from:${base}`, `${name}~change:${base}`]);
      const only = layout.only.map((each) => without(each, levels)).filter((each) => Object.keys(each).length);
      const open = isOpen ? { ...layout, where: without(layout.where, levels), only } : layout;
      const differing = levels.filter((level) => members[level] !== own[level]);
      const kept = differing.length === 1 ? [{ ...own, [differing[0]]: [members[differing[0]], own[differing[0]]] }] : [{ ...own, ...members }, own];
      const { compare: _, ...period } = layout.period ?? {};
      this.act.change({ ...narrow(open, kept, this.cube), ...UNSORTED, values, having: {}, period: Object.keys(period).length ? period : null });
    };
    const hintOf = (other) => (place === "rows" ? this.#hint(grid, other.place, grid.columns, 0) : this.#hint(grid, grid.rows, other.place, 0));
    const choices = others.filter((other) => other.place || isOpen).map((other) => [this.#names(other.members), compare(other), () => hintOf(other)]);
    const { date } = this.cube.fields.get(levels.at(-1));
    const periods = date && !isOpen && date === dateOf(this.cube, layout.period)?.name ? Object.entries(COMPARISONS).map(([kind, name]) => [`The ${name}`, () => this.act.change({ ...layout, period: { ...layout.period, compare: kind } })]) : [];
    if (!choices.length && !periods.length) return this.act.say("This table has no other member to compare with.");
    return openMenu(cell, `Compare ${this.#names(own)} with`, [...periods, ...choices]);
  }

  // Returns the function that lists the times since which the number of a cell has changed; null if there are none.
  #earlierTimes(cell) {
    const { grid, layout, members, row, column, value, cube } = cell;
    const isTimed = (level) => Object.hasOwn(members, level) && isTime(cube.fields.get(level));
    const place = ["rows", "columns"].find((each) => layout[each].some(isTimed));
    if ((value !== cell.measure.name && !versusOf(value)) || !isNumeric(cell.measure.type)) return null;
    const { branch = null, version: versions } = cell.request();
    const own = { ...toOneBranch(layout), branch: branch === MASTER ? null : branch, values: [cell.measure.name], having: {} };
    const explained = { cube, measure: cell.measure, versions, number: cell.number };
    const scope = (next, levels) => scopeOf(narrow(next, [without(members, [...levels, BRANCH])], cube), cube);
    if (!place) {
      const { period } = layout;
      const isPlain = period?.range && !cohortsIn(layout, cube).length && !levelsIn(layout).some((level) => cube.fields.get(level)?.date && !layout.rows.includes(level) && !layout.columns.includes(level));
      if (!isPlain) return null;
      return () => Object.entries(COMPARISONS).map(([compare, name]) => [`The ${name}`, async () => {
        const plan = await askForPlan(cube, { ...own, values: layout.values, period: { ...period, compare } }).catch(({ message }) => this.act.say(message));
        if (!plan) return;
        const [from, to] = [{ ...period, range: plan.earlier.days }, period].map((each) => filterOf(cube, each));
        const remark = `${writeDays(plan.days)} is compared with ${writeDays(plan.earlier.days)}.${plan.endsEarly ? " The data ends within the period, so the earlier one ends at the same point." : ""}`;
        this.act.explain(explained, { names: [name[0].toUpperCase() + name.slice(1), "This period"], remark, from, to, ...scope({ ...own, period: null }, []) });
      }]);
    }
    if (versusOf(value)) return null;
    const whole = (place === "rows" ? row : column.member).path;
    const path = whole.slice(0, layout[place].findLastIndex(isTimed) + 1);
    const { levels, others, rank } = neighboursOf(grid, place, path);
    const to = Object.fromEntries(levels.map((level) => [level, members[level]]));
    const hintOf = (other) => {
      const found = whole.slice(path.length).reduce((parent, member) => parent?.children.get(member), other.place);
      return place === "rows" ? this.#hint(grid, found, column.member, column.measure) : this.#hint(grid, row, found, column.measure);
    };
    const writeQuestion = async ({ members: from, place: other }) => {
      const same = await askForSameDays(cube, own, from, to);
      const isIncomplete = grid.marks?.isIncomplete(row, column.member) || grid.marks?.isMarked(place, other);
      const remark = same?.remark ?? (isIncomplete ? grid.marks.notes.join(" ") : "");
      return { names: [same?.name ?? this.#names(from), this.#names(to)], remark, from: { ...from, ...same?.filter }, to, ...scope(own, levels) };
    };
    const explain = (other) => () => {
      const question = writeQuestion(other);
      question.catch(() => {}); // the dialog shows it, once its script is there
      this.act.explain(explained, question);
    };
    if (!others.length) return null;
    return async () => (await rank(cube)).filter((other) => other.place).map((other) => [this.#names(other.members), explain(other), () => hintOf(other)]);
  }
}
