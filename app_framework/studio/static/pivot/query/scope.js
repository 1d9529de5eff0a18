// The scope of a layout: everything that decides which rows count. Every request about a table or one of its cells begins
// with it, so that all of them see the same rows.
import { listBranchLevels } from "../model/branches.js";
import { baseOf } from "../model/derived.js";
import { intersect } from "../model/filter.js";
import { namesIn } from "../model/formula.js";
import { filterOf } from "../period/period.js";

// Returns the levels that a layout shows or filters.
export const levelsIn = ({ rows = [], columns = [], where, only = [] }) => [...new Set([...rows, ...columns, ...[where, ...only].flatMap(Object.keys)])];

// Returns those of them whose members are values of a measure, such as cohorts. Filters change their members.
export const cohortsIn = (layout, { fields }) => levelsIn(layout).filter((name) => fields.get(name)?.measured);

// Returns the definitions of those fields that the model does not have, with the formulas that they use.
export const definitionsOf = (names, fields) => {
  const own = [...fields.values()].filter(({ definition }) => definition).map(({ name }) => name);
  const needed = new Set(names.filter((name) => own.includes(name)));
  for (const name of needed) for (const used of namesIn(fields.get(name).formula ?? "", own)) needed.add(used);
  return Object.fromEntries([...needed].map((name) => [name, fields.get(name).definition]));
};

// Returns the `any` that selects cells. The node computes a cohort without the filters that read it, and alternatives are one
// filter. So an alternative that names the cohorts and keeps nothing lets everybody stay in their cohort.
const selectionOf = (layout, cube, alternatives) => {
  const lists = [layout.only ?? [], alternatives].filter(({ length }) => length);
  if (!lists.length) return {};
  const any = lists.reduce((first, second) => first.flatMap((one) => second.map((other) => intersect(one, other))));
  const cohorts = cohortsIn(layout, cube);
  return { any: cohorts.length ? [...any, Object.fromEntries(cohorts.map((name) => [name, []]))] : any };
};

// Returns the part of a request that all requests about a layout share. Parts that say nothing are left out.
// `define` has further definitions, and `alternatives` select some cells: a row has to pass one of them.
export const scopeOf = (layout, cube, { define = {}, alternatives = [] } = {}) => {
  const { values = [], having = {}, period, zone, branch } = layout;
  const where = { ...layout.where, ...filterOf(cube, period, layout.where) };
  const defined = { ...definitionsOf([...levelsIn(layout), ...values.map(baseOf), ...Object.keys(having)], cube.fields), ...define };
  const given = Object.entries({ where, define: defined }).filter(([, part]) => Object.keys(part).length);
  return { ...Object.fromEntries(given), ...selectionOf(layout, cube, alternatives), ...(zone ? { "time-zone": zone } : {}), ...(branch && !listBranchLevels(layout).length ? { branch } : {}) };
};

// Returns the scope with the limits of the page, for queries that fill it.
export const sharedBy = (layout, cube, more) => ({ ...cube.limits, ...scopeOf(layout, cube, more), ...(layout.partial ? { unavailable: "partial" } : {}) });
