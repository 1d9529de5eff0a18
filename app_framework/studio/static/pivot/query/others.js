// The rest beside the first rows of each group. The cube computes it over its rows, so a distinct count or a mean is right.
import { othersOf } from "../model/derived.js";
import { hasWorkers } from "./origins.js";
import { post } from "./queries.js";
import { sharedBy } from "./scope.js";

const GROUPS_MAX = 100; // alternatives that one query may have

// Adds the others to the groups of a grid that show only their first rows. `answer` is the first one of the grid.
export const addOthers = async (cube, grid, answer, signal) => {
  const { layout } = grid;
  if ([...layout.rows, ...layout.columns].some((level) => cube.fields.get(level)?.slicing)) return;
  if (layout.rows.some((level) => cube.fields.get(level)?.many)) return; // a fact may belong to a shown member and to another one
  const shown = grid.shownRows(layout);
  const members = new Map(shown.filter(({ isMore }) => isMore).map(({ row }) => [row, []]));
  for (const { row, isMore } of shown) if (!isMore) members.get(row.parent)?.push(row.member);
  const earlier = new Map([...members].filter(([group]) => group.partner).map(([group, kept]) => [group.partner, kept]));
  await Promise.all([[grid, members], [grid.earlier, earlier]].map(([each, kept]) => each && askForOthers({ ...cube, fields: each.fields }, each, kept, answer, signal)));
  for (const group of members.keys()) if (group.others) Object.assign(group.others, { partner: group.partner?.others, hasTime: group.hasTime });
};

// `members` has the members that each group shows.
const askForOthers = async (cube, grid, members, answer, signal) => {
  const { layout } = grid;
  const { rows, columns, partial } = layout;
  const groups = [...members.keys()];
  const ofDepth = async (depth) => {
    const own = groups.filter((group) => group.depth === depth);
    const { names, define } = othersOf(layout, cube, depth);
    const measures = names.filter((name) => name !== null);
    if (!own.length || own.length * (layout.only.length || 1) >= GROUPS_MAX || !measures.length) return;
    const levels = rows.slice(0, depth);
    const alternatives = own.map((group) => ({ ...Object.fromEntries(group.path.map((member, at) => [levels[at], member])), [rows[depth]]: { not: members.get(group) } }));
    const query = { measures: [...new Set(measures)], levels: [...levels, ...columns], ...sharedBy(layout, cube, { define, alternatives }), ...(columns.length ? { totals: "all" } : {}), ...(partial || hasWorkers(cube) ? {} : { version: answer.versions }) };
    const found = await (await post(cube, "query", query, { signal })).json();
    const index = names.map((name) => (name === null ? -1 : query.levels.length + query.measures.indexOf(name)));
    found.rows.forEach((row, at) => {
      const group = own.find(({ path }) => path.every((member, level) => member === row[level] && !((found.grouping?.[at] ?? 0) & (1 << level))));
      if (group) grid.addOthers(group, row.slice(depth, depth + columns.length).filter((_, level) => !((found.grouping?.[at] ?? 0) & (1 << (depth + level)))), index.map((place) => (place < 0 ? null : row[place])));
    });
  };
  await Promise.all(rows.map((_, depth) => ofDepth(depth)));
};
