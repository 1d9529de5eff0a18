// Reads the series of a chart from a shown table: its innermost visible cells, and never a total. Notes say what is left out.
import { addsUp } from "../pivot/model/fields.js";
import { isNumeric, writerOf } from "../pivot/model/format.js";
import { nameOfTop } from "../pivot/model/layout.js";
import { findGaps, findTime } from "./time_axis.js";
import { say } from "../pivot/model/language.js";

const SERIES_MAX = 12;
const PANELS_MAX = 8;
const HEAT_COLUMNS_MAX = 500;
// The most points of a chart: [along time, otherwise].
const POINTS_MAX = { line: [100_000, 5_000], area: [100_000, 5_000], bar: [4_000, 400], stacked: [4_000, 400], horizontal: [100, 100], heat: [4_000, 200], scatter: [5_000, 5_000], histogram: [Infinity, Infinity] };

const captionOf = (levels) => levels.map(({ caption }) => caption).join(" \u203a ");
const namerOf = (levels) => {
  const writers = levels.map(writerOf);
  return (path) => path.map((member, at) => writers[at](member) || say("(empty)")).join(" \u203a ");
};

// Decides which levels run along the axis, as positions among those of the rows and columns. The others tell the series apart.
const chooseAxis = (kind, rows, columns, isEven) => {
  const isLine = kind === "line" || kind === "area";
  const ofColumns = (time) => time && { ...time, places: time.places.map((at) => at + rows.length) };
  if (kind === "histogram") return { places: [...rows.keys()] };
  if (!isEven || ["horizontal", "scatter", "heat"].includes(kind)) return { places: [...(rows.length || kind !== "horizontal" ? rows : columns).keys()] };
  const time = findTime(rows);
  if (time && (kind !== "bar" || time.places.length === rows.length)) return time;
  const across = (!rows.length || (isLine && !rows.some(({ part }) => part))) && ofColumns(findTime(columns));
  if (across) return across;
  if (kind === "stacked" && rows.length > 1 && !columns.length) return { places: [...rows.keys()].slice(0, -1) };
  return { places: [...(rows.length ? rows : columns).keys()] };
};

// Groups the cells by their members on the axis and by their other members.
const collect = ({ grid }, rows, columns, places, others) => {
  const [points, groups] = [new Map(), new Map()];
  const find = (known, path, at) => {
    const members = at.filter((place) => place < path.length).map((place) => path[place]);
    const key = JSON.stringify(members);
    return known.get(key) ?? known.set(key, { path: members, cells: new Map(), incomplete: new Set(), size: 0 }).get(key);
  };
  const depth = rows.reduce((most, row) => Math.max(most, row.depth), 0);
  const paths = columns.map(({ member }) => member.path);
  for (const row of rows) {
    const own = Object.assign(new Array(depth), row.path); // a closed group has no members below it
    columns.forEach((column, at) => {
      const path = [...own, ...paths[at]];
      const point = find(points, path, places.filter((place) => path[place] !== undefined));
      const value = grid.value(row, column) ?? null;
      const group = find(groups, path, others);
      if (value === null) return;
      if (grid.marks?.isIncomplete(row, column.member)) group.incomplete.add(point);
      if (!group.cells.has(column.measure)) group.cells.set(column.measure, new Map());
      group.cells.get(column.measure).set(point, value);
      if (column.measure === columns[0].measure) group.size += Math.abs(value);
    });
  }
  return [[...points.values()], [...groups.values()].filter(({ cells }) => cells.size)];
};

const isStackable = (measure, levels, fields) => Boolean(measure.additive) && !measure.derived && levels.every((level) => addsUp(measure, level, fields));

const describeTop = ({ rows, layout, fields, grid }, measure) => {
  const cut = rows.filter(({ isMore }) => isMore);
  if (!cut.length) return [];
  const by = fields.get(layout.sort?.by ?? "");
  const which = say(`${nameOfTop(layout.sort)} {count}${by ? " by {field}" : ""}${layout.rows.length > 1 ? " in each group" : ""}.`, { count: layout.top, field: grid.ranking?.column ?? by?.caption });
  const field = fields.get(layout.values[measure]);
  const rest = cut.length === 1 && cut[0].others ? grid.value(cut[0].others, { member: grid.columns, measure }) ?? null : null;
  return [`${which} ${rest === null ? say("Others are not shown.") : say("Others ({field}: {value}) are not shown.", { field: field.caption, value: writerOf(field)(rest) })}`];
};

const keepPoints = (all, kind, axis, levels, notes) => {
  let points = all;
  if (axis.dateOf) {
    for (const point of all) point.date = axis.dateOf(point.path);
    points = all.filter(({ date }) => Math.abs(date) < 2.5e14).sort((a, b) => a.date - b.date); // an axis ends with the year 9999
    if (points.length < all.length) notes.push(say("Rows without a valid date are not shown."));
  }
  const isChronological = Boolean(axis.dateOf);
  const most = POINTS_MAX[kind][isChronological || (kind === "heat" && findTime(levels)) ? 0 : 1];
  if (points.length <= most) return points;
  const keepsLast = isChronological || (axis.isInOrder && findTime(levels)?.places.includes(0));
  notes.push(say(`Showing the ${keepsLast ? "latest" : "first"} {count} of {total} rows.`, { count: most, total: points.length }));
  return keepsLast ? points.slice(-most) : points.slice(0, most);
};

const keepGroups = (groups, kind, levels, notes) => {
  const most = kind === "heat" ? HEAT_COLUMNS_MAX : SERIES_MAX;
  if (groups.length <= most) return groups;
  const isTime = Boolean(findTime(levels));
  const kept = new Set(isTime ? groups.slice(-most) : groups.toSorted((a, b) => b.size - a.size).slice(0, most));
  notes.push(say(`Showing the {count} ${isTime ? "latest" : "largest"} of {total} values of {levels}.`, { count: most, total: groups.length, levels: captionOf(levels) }));
  return groups.filter((group) => kept.has(group));
};

// Returns {axis, names, dates, numbers, levels, series, notes}. `axis` is the caption of the axis, `names` has the name of each point,
// and `dates` or `numbers` its place on a continuous axis. `levels` tell the series apart: {name, path, field, base, exact, incomplete, values, addsUp}.
// `base` is the measure whose earlier numbers a series has, or its own field. If the chart `isSelectable`, `membersOf(series, point)` returns members by level.
export const readSeries = (kind, table, isSelectable = false) => {
  const { layout, fields } = table;
  const rows = table.rows.filter(({ row, isMore, isOpen }) => !isMore && !isOpen && (row.depth || !layout.rows.length)).map(({ row }) => row);
  const comparisons = layout.values.map((name) => fields.get(name).comparison);
  const own = [...layout.values.keys()].filter((at) => table.numeric[at] && !comparisons[at]).slice(0, { heat: 1, scatter: 2 }[kind] ?? PANELS_MAX);
  // The numbers of an earlier period follow their measure. Its changes would only repeat the two.
  const measures = own.flatMap((at) => (comparisons[at + 1] === "before" && !["heat", "scatter", "histogram"].includes(kind) ? [at, at + 1] : [at]));
  const columns = table.columns.filter(({ member, measure }) => member.depth === layout.columns.length && measures.includes(measure));
  const depth = rows.reduce((most, row) => Math.max(most, row.depth), 0);
  const [rowLevels, columnLevels] = [layout.rows.slice(0, depth), layout.columns].map((names) => names.map((name) => fields.get(name)));
  const all = [...rowLevels, ...columnLevels];
  const axis = { ...chooseAxis(kind, rowLevels, columnLevels, rows.every((row) => row.depth === depth)), isInOrder: !layout.sort };
  const others = [...all.keys()].filter((at) => !axis.places.includes(at));
  const [along, levels] = [axis.places, others].map((places) => places.map((at) => all[at]));

  const notes = measures.length ? describeTop(table, measures[0]) : [];
  const left = layout.values.filter((_, at) => !measures.includes(at) && (!comparisons[at] || comparisons[at] === "before")).map((name) => fields.get(name).caption);
  if (left.length) notes.push(say("Not shown: {values}.", { values: left.join("; ") }));
  const [found, groups] = collect(table, rows, columns, axis.places, others);
  const filled = keepPoints(found, kind, axis, along, notes);
  const gaps = axis.dateOf && /line|area/.test(kind) ? findGaps(filled.map(({ date }) => date), along.at(-1)) : [];
  const points = gaps.length ? [...filled, ...gaps.map((date) => ({ date, path: [] }))].sort((a, b) => a.date - b.date) : filled;
  const [nameOfGroup, kept] = [namerOf(levels), keepGroups(groups, kind, levels, notes)];
  const series = measures.flatMap((measure) => {
    const field = fields.get(layout.values[measure]);
    const base = comparisons[measure] ? fields.get(layout.values[measure - 1]) : field;
    return kept.filter(({ cells }) => cells.has(measure)).map(({ path, cells, incomplete }) => {
      const exact = points.map((point) => cells.get(measure).get(point) ?? null);
      return { name: nameOfGroup(path) || field.caption, path, field, base, exact, incomplete: points.map((point) => incomplete.has(point)), values: exact.map((value) => (value === null ? null : Number(value))), addsUp: isStackable(base, levels, fields) };
    });
  });
  const nameOfPoint = namerOf(along);
  const isLinear = !axis.dateOf && /line|area/.test(kind) && along.length === 1 && isNumeric(along[0].type) && !along[0].part && !layout.sort && points.every(({ path }) => path[0] !== null);
  const pair = (named, path) => path.map((member, at) => [named[at].name, member]).filter(([, member]) => member !== undefined);
  return {
    ...(isSelectable ? { membersOf: ({ path }, at) => Object.fromEntries([...pair(along, points[at].path), ...pair(levels, path)]) } : {}),
    axis: captionOf(along),
    names: points.map(({ path }) => nameOfPoint(path) || say("All")),
    dates: axis.dateOf ? points.map(({ date }) => date) : null,
    numbers: isLinear ? points.map(({ path }) => Number(path[0])) : null,
    levels,
    series: series.filter(({ values }) => values.some((value) => value !== null)),
    notes,
  };
};
