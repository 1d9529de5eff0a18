// The rest beside the first rows of each group. The cube computes it over its rows, so a distinct count or a mean is right.
import { othersOf } from "../model/derived.js";
import { isNumeric } from "../model/format.js";
import { post } from "./queries.js";

const GROUPS_MAX = 100; // alternatives that one query may have

// Adds the others to the groups of a grid that show only their first rows. `answer` is the first one of the grid.
export const addOthers = async (cube, layout, grid, answer, signal) => {
  const { rows, columns, where, zone, partial } = layout;
  if ([...rows, ...columns].some((level) => cube.fields.get(level)?.slicing)) return;
  const shown = grid.shownRows(layout, (measure) => isNumeric(cube.fields.get(measure).type));
  const groups = shown.filter(({ isMore }) => isMore).map(({ row }) => row);
  const members = new Map(groups.map((group) => [group, []]));
  for (const { row, isMore } of shown) if (!isMore) members.get(row.parent)?.push(row.member);
  const ofDepth = async (depth) => {
    const own = groups.filter((group) => group.depth === depth);
    const { names, define } = othersOf(layout, cube, depth);
    const measures = names.filter((name) => name !== null);
    if (!own.length || own.length > GROUPS_MAX || !measures.length) return;
    const levels = rows.slice(0, depth);
    const any = own.map((group) => ({ ...Object.fromEntries(group.path.map((member, at) => [levels[at], member])), [rows[depth]]: { not: members.get(group) } }));
    const query = { ...cube.limits, measures: [...new Set(measures)], levels: [...levels, ...columns], where, any, define, ...(columns.length ? { totals: "all" } : {}), ...(zone ? { "time-zone": zone } : {}), ...(partial ? { unavailable: "partial" } : { version: answer.versions }) };
    const found = await (await post(cube, "query", query, { signal })).json();
    const index = names.map((name) => (name === null ? -1 : query.levels.length + query.measures.indexOf(name)));
    found.rows.forEach((row, at) => {
      const group = own.find(({ path }) => path.every((member, level) => member === row[level] && !((found.grouping?.[at] ?? 0) & (1 << level))));
      if (group) grid.addOthers(group, row.slice(depth, depth + columns.length).filter((_, level) => !((found.grouping?.[at] ?? 0) & (1 << (depth + level)))), index.map((place) => (place < 0 ? null : row[place])));
    });
  };
  await Promise.all(rows.map((_, depth) => ofDepth(depth)));
};
