// The description of a cell, from which every follow-up starts. A cell is some members within the scope of its table.
import { BRANCH, MASTER, moveIntoBranch } from "../model/branches.js";
import { baseOf, versusOf } from "../model/derived.js";
import { entryOf } from "../model/entries.js";
import { both, intersect, listsMembers } from "../model/filter.js";
import { nameOfMembers, writerOf } from "../model/format.js";
import { withFilter } from "../model/layout.js";
import { findBranch } from "../model/scenario.js";
import { cohortsIn, scopeOf } from "../query/scope.js";

// Returns the members of a path by level.
export const membersOf = (levels, path) => Object.fromEntries(path.map((member, at) => [levels[at], member]));

export class Cell {
  // `row` and `column` are those of the grid; `versions` are those of its data.
  constructor(cube, grid, row, column, versions) {
    Object.assign(this, { grid, row, column, versions, layout: grid.layout, cube: { ...cube, fields: grid.fields } });
    this.members = { ...membersOf(this.layout.rows, row.path), ...membersOf(this.layout.columns, column.member.path) };
    this.value = this.layout.values[column.measure];
    this.measure = this.cube.fields.get(baseOf(this.value));
  }

  // The cell whose rows the number is computed from. For a number of an earlier period, it is in the grid of that period.
  get source() {
    if (versusOf(this.value)?.kind !== "before") return this;
    const place = this.grid.earlierCell(this.row, this.column);
    return place && new Cell(this.cube, this.grid.earlier, ...place, this.versions);
  }

  get number() {
    return this.numberOf(this.measure.name);
  }

  get branch() {
    return this.members[BRANCH] ?? findBranch(this.layout) ?? MASTER;
  }

  // Returns the number that a value has in this cell; undefined if the table does not show the value.
  numberOf(value) {
    const measure = this.layout.values.indexOf(value);
    return measure < 0 ? undefined : this.grid.value(this.row, { ...this.column, measure });
  }

  // The number that the rows of the cell have, and its members. A share or a change is computed from this number.
  get title() {
    const { fields } = this.cube;
    const value = versusOf(this.value)?.kind === "before" ? this.value : this.measure.name;
    const number = writerOf(this.measure)(this.numberOf(value));
    const title = [`${fields.get(value).caption} ${number}`.trim(), nameOfMembers(fields, this.members)].filter(Boolean).join(": ");
    return findBranch(this.layout) ? `${title} (branch ${this.branch})` : title;
  }

  // Returns the part of a request that names this cell and its data. `define` has the measures that the request needs.
  request({ values = [], define } = {}) {
    return moveIntoBranch({ ...scopeOf({ ...this.layout, values, having: {} }, this.cube, { define }), coordinates: this.members, version: this.versions, ...(this.layout.partial ? { unavailable: "partial" } : {}) });
  }
}

const simplified = (filter) => (Array.isArray(filter) && filter.length === 1 ? filter[0] : filter);

// Returns a layout that has only some of its cells, each with the number that it had. `alternatives` are lists of members by level.
// They become filters, unless these would change a cohort or replace a filter that keeps only a part of a member.
export const narrow = (layout, alternatives, cube) => {
  const hasCohorts = cohortsIn(layout, cube).length > 0;
  const isFilter = (level) => {
    const [filter, before] = [alternatives[0][level], entryOf(layout.where, level)];
    if (alternatives.some((each) => entryOf(each, level) !== filter)) return false;
    const isReplaceable = before === undefined || listsMembers(before) || (before.relative === undefined && filter?.not === undefined && !Array.isArray(filter));
    return isReplaceable && (!hasCohorts || cube.fields.get(level).slicing);
  };
  const filters = Object.keys(alternatives[0]).filter(isFilter);
  const filtered = filters.reduce((next, level) => {
    const before = entryOf(next.where, level);
    return withFilter(next, level, simplified(both(before !== undefined && listsMembers(before) ? before : undefined, alternatives[0][level])));
  }, layout);
  const rest = alternatives.map((each) => Object.fromEntries(Object.entries(each).filter(([level]) => !filters.includes(level))));
  if (!Object.keys(rest[0]).length) return filtered;
  const all = (layout.only.length ? layout.only : [{}]).flatMap((before) => rest.map((each) => intersect(before, each)));
  const kept = all.filter((each) => Object.values(each).every((filter) => !Array.isArray(filter) || filter.length));
  const only = (kept.length ? kept : all.slice(0, 1)).map((each) => Object.fromEntries(Object.entries(each).map(([level, filter]) => [level, simplified(filter)])));
  return { ...filtered, only: [...new Map(only.map((each) => [JSON.stringify(each), each])).values()] };
};
