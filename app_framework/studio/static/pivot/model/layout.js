// The layout of a pivot: which fields are where, filters, order. The address of the page holds it, after the `#`.
//
//   #rows=origin,month&columns=year&values=flights&where={"month":[1,2]}&top=10

import { isPeriod } from "../period/period.js";
import { isPossible, versusOf } from "./derived.js";
import { listsMembers, membersOf } from "./filter.js";
import { areRanges } from "./ranges.js";

const LISTS = ["rows", "columns", "values", "all"];
const DOCUMENTS = ["where", "only", "having", "period", "define", "styles", "sort", "toggled", "opened", "borrowed"];
const NUMBERS = ["top", "depth"];
export const CHARTS = { bar: "Bars", stacked: "Stacked bars", horizontal: "Horizontal bars", line: "Lines", area: "Areas", scatter: "Scatter plot", histogram: "Histogram", heat: "Heat map" };
export const STYLES = { scale: "color scale", bars: "data bars" };
export const PLACES = ["rows", "columns", "values", "filters"];

export const EMPTY = {
  rows: [],
  columns: [],
  values: [],
  all: [], // the levels that also show members without rows
  zone: null, // the time zone; null for that of the cube
  where: {}, // filters by level
  only: [], // the cells that are kept, as alternative lists of members by level. Unlike filters, they leave cohorts as they are
  having: {}, // filters by measure
  period: null, // {date, range, compare}, see period/period.js
  define: {}, // the reader's own fields by name: {formula, format}, or ranges as in ranges.js
  styles: {}, // one of STYLES by value
  branch: null, // the branch of the data; null for master
  sort: null, // {by: measure or null for the members, at: the members of a column, descending}
  top: null, // how many rows each group shows
  totals: true, // whether the table has totals
  depth: null, // the rows that are open: those above this depth; null for all
  toggled: [], // the paths of rows that are open or closed in spite of `depth`
  opened: [], // the paths of groups that show more than their top N
  chart: null, // the kind of chart above the table
  partial: false, // whether an answer without the unavailable nodes is welcome
  view: null, // the name of the saved view that is open
  base: null, // the fingerprint of the version of this view that the layout began from
  borrowed: {}, // what a dashboard has added to it, see views/borrowed.js
};

export class UnreadableLayoutError extends Error {}

export const toHash = (layout) => {
  const parts = LISTS.filter((name) => layout[name].length).map((name) => `${name}=${layout[name].map(escaped).join(",")}`);
  for (const name of DOCUMENTS) {
    if (layout[name] && Object.keys(layout[name]).length) parts.push(`${name}=${escaped(JSON.stringify(layout[name]))}`);
  }
  for (const name of NUMBERS) if (layout[name] !== null) parts.push(`${name}=${layout[name]}`);
  if (layout.zone) parts.push(`zone=${escaped(layout.zone)}`);
  if (layout.branch) parts.push(`branch=${escaped(layout.branch)}`);
  if (layout.chart) parts.push(`chart=${layout.chart}`);
  if (!layout.totals) parts.push("totals=no");
  if (layout.partial) parts.push("partial=yes");
  if (layout.view !== null) parts.push(`view=${escaped(layout.view)}`);
  if (layout.base) parts.push(`base=${escaped(layout.base)}`);
  return `#${parts.join("&")}`;
};

// Colons, slashes and spaces stay easy to read.
const READABLE = { "%3A": ":", "%2F": "/", "%20": "+" };
const escaped = (text) => encodeURIComponent(text).replace(/%(3A|2F|20)/g, (code) => READABLE[code]);
const unescaped = (text) => decodeURIComponent(text.replaceAll("+", " "));

// Returns the layout in an address, null if it has none.
export const fromHash = (hash) => {
  if (hash.length < 2) return null;
  if (!hash.startsWith("#")) throw new UnreadableLayoutError("A layout must begin with #.");
  const layout = structuredClone(EMPTY);
  let part;
  try {
    for (part of hash.slice(1).split("&")) {
      const [name, text] = [part.slice(0, part.indexOf("=")), part.slice(part.indexOf("=") + 1)];
      if (LISTS.includes(name)) layout[name] = [...new Set(text.split(",").filter(Boolean).map(unescaped))];
      else if (DOCUMENTS.includes(name)) layout[name] = JSON.parse(unescaped(text));
      else if (NUMBERS.includes(name) && /^\d{1,6}$/.test(text)) layout[name] = Number(text);
      else if (name === "zone" && /^[\w+/-]{1,60}$/.test(unescaped(text))) layout.zone = unescaped(text);
      else if (name === "branch") layout.branch = unescaped(text) || null;
      else if (name === "chart" && /^[a-z]{1,10}$/.test(text)) layout.chart = text;
      else if (name === "totals") layout.totals = text !== "no";
      else if (name === "view" || name === "base") layout[name] = unescaped(text);
      else if (name === "partial") layout.partial = text === "yes";
      else throw new UnreadableLayoutError(name);
    }
    part = hash;
    if (!isSound(layout)) throw new UnreadableLayoutError(hash);
  } catch {
    throw new UnreadableLayoutError(`The layout cannot be read at \u201c${part.slice(0, 200)}\u201d.`);
  }
  return layout;
};

const isObject = (value) => typeof value === "object" && value !== null && !Array.isArray(value);
const isDefinition = (body) => (body.formula === undefined ? areRanges(body) : typeof body.formula === "string" && typeof (body.format ?? "") === "string");
const isOwnSound = ({ only, period, define, styles, borrowed }) => isObject(borrowed) && only.every((each) => isObject(each) && Object.values(each).every(listsMembers)) && (period === null || (isObject(period) && isPeriod(period) && !period.grain)) && isObject(define) && Object.values(define).every(isDefinition) && isObject(styles) && Object.values(styles).every((each) => Object.hasOwn(STYLES, each));
const isSound = ({ where, having, sort, toggled, opened, ...own }) => isOwnSound(own) && opened.every(Array.isArray) && isObject(where) && isObject(having) && Array.isArray(toggled) && toggled.every(Array.isArray) && (sort === null || (isObject(sort) && Array.isArray(sort.at ?? [])));

// ---- changes: each returns another layout ----

const without = (names, name) => names.filter((each) => each !== name);

// Puts a field into a place, before another field or at the end.
export const put = (layout, name, place, before = null) => {
  if (place === "filters") return layout;
  const next = { ...layout, rows: without(layout.rows, name), columns: without(layout.columns, name), values: without(layout.values, name) };
  const names = next[place];
  const at = before === null || before === name ? (before === name ? layout[place].indexOf(name) : names.length) : names.indexOf(before);
  next[place] = [...names.slice(0, at), name, ...names.slice(at)];
  return settled(next, layout);
};

export const remove = (layout, name) => {
  const next = { ...layout, rows: without(layout.rows, name), columns: without(layout.columns, name), values: without(layout.values, name) };
  return settled(next, layout);
};

// Sets the filter of a level or measure; undefined removes it. If it leaves out the column that decides the order, the total does.
export const withFilter = (layout, name, filter, kind = "where") => {
  const { [name]: _, ...others } = layout[kind];
  const { members, isExcluded } = filter === undefined ? { members: [] } : membersOf(filter);
  const at = kind === "where" ? layout.sort?.at?.[layout.columns.indexOf(name)] : undefined;
  const isGone = at !== undefined && members.length > 0 && members.includes(at) === isExcluded;
  return { ...layout, [kind]: filter === undefined ? others : { ...others, [name]: filter }, sort: isGone ? { ...layout.sort, at: [] } : layout.sort };
};

export const move = (layout, place, name, by) => {
  const names = [...layout[place]];
  const at = names.indexOf(name);
  const to = Math.max(0, Math.min(names.length - 1, at + by));
  names.splice(to, 0, ...names.splice(at, 1));
  return settled({ ...layout, [place]: names }, layout);
};

// Other rows have other paths, and a sort by a column that is gone means nothing.
const settled = (next, before) => {
  next.values = next.values.filter((name) => isPossible(name, next));
  next.all = next.all.filter((name) => next.rows.includes(name) || next.columns.includes(name));
  next.styles = Object.fromEntries(Object.entries(next.styles).filter(([name]) => next.values.includes(name)));
  const same = (name) => next[name].join("\n") === before[name].join("\n");
  if (!same("rows")) Object.assign(next, { toggled: [], opened: [], depth: null });
  if (next.sort && ((next.sort.by !== null && !next.values.includes(versusOf(next.sort.by)?.base ?? next.sort.by)) || (!same("columns") && next.sort.at?.length))) next.sort = null;
  return withRanking(next, before.sort?.descending);
};

// A top N without an order would be the first N of the alphabet, so it follows the first value.
export const withRanking = (layout, descending = true) => (layout.top === null || layout.sort || !layout.values.length ? layout : { ...layout, sort: { by: layout.values[0], at: [], descending } });

// Returns the word for the rows that a top N keeps in an order.
export const nameOfTop = (sort) => (!sort ? "Top" : sort.by === null ? (sort.descending ? "Last" : "First") : sort.descending ? "Top" : "Bottom");

export const placeOf = (layout, name) => ["rows", "columns", "values"].find((place) => layout[place].includes(name));
