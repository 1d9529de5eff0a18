// The values that the menu of a measure offers to add, such as its share or its running total.
import { BRANCH, MASTER, showsBranches } from "../model/branches.js";
import { ALONG, OF_ARRAYS, SHARES, baseOf, hierarchiesOf, isTime } from "../model/derived.js";
import { hasLevel, runsAlong } from "../model/fields.js";
import { isNumeric } from "../model/format.js";
import { periodOf } from "../period/in_layout.js";
import { dateOf } from "../period/period.js";

// Returns the values along the date that the page shows above the table. If the table shows other times, a total runs along them.
const alongTime = (base, layout, cube) => {
  const { fields } = cube;
  const shown = [...layout.columns, ...layout.rows].map((level) => fields.get(level)).findLast(isTime);
  const date = dateOf(cube, periodOf(layout, cube));
  const days = date?.days ? fields.get(date.days) : undefined;
  const has = (level) => level && hasLevel(fields.get(base), level, fields);
  // A monthly budget has no days. It runs along the finest level of their hierarchy that it has.
  const own = days && !has(days) && [...fields.values()].filter((level) => level.id === days.id && !level.definition).findLast(has);
  const levelOf = (kind) => [kind === "running" && shown && !(days && shown.date === date.name) ? shown : days, kind !== "week" && own].find(has);
  const isComputed = (kind) => kind === "closing" || runsAlong(fields.get(base), levelOf(kind), fields);
  return Object.keys(ALONG).filter(levelOf).filter(isComputed).map((kind) => [`Add ${ALONG[kind][0]}`, `${base}~${kind}:${levelOf(kind).name}`]);
};

// A total runs along time. It would not accumulate in a table without times, or in one that ranks them by a value.
const isInOrderOfTime = ({ rows, columns, sort }, fields) => [...columns, ...(sort?.by ? [] : rows)].some((level) => isTime(fields.get(level)));

// Only a measure that adds up has shares. The different customers of a year are a part of those of all years, too: their retention.
const sharesOf = (base, { rows, columns }, fields) => {
  const { additive, kind } = fields.get(base);
  const [down, across] = [rows, columns].map((levels) => hierarchiesOf(levels, fields));
  const isCrossed = down.length > 0 && across.length > 0 && !down.some((each) => across.includes(each));
  if (additive) return ["total", "parent", ...(isCrossed ? ["row", "column"] : [])].map((each) => [`Add ${SHARES[each]}`, `${base}~${each}`]);
  return isCrossed && kind.endsWith("count_distinct") ? [[`Add retention (${SHARES.row})`, `${base}~row`]] : [];
};

// Returns what a value can also be shown as: [[caption, name]].
export const derivationsOf = (name, layout, cube) => {
  const { fields } = cube;
  const base = baseOf(name);
  const type = fields.get(base)?.type ?? "";
  const along = alongTime(base, layout, cube).filter(([, each]) => !each.startsWith(`${base}~running:`) || isInOrderOfTime(layout, fields));
  const asked = ([, each]) => !layout.values.includes(each);
  const last = along.filter(([, each]) => each.startsWith(`${base}~closing:`));
  if (type.endsWith("[]")) return [...Object.entries(OF_ARRAYS).map(([kind, [caption]]) => [`Add ${caption}`, `${base}~${kind}`]), ...last].filter(asked);
  if (!isNumeric(type)) return last.filter(asked);
  const levels = [...layout.rows, ...layout.columns].filter((level) => isTime(fields.get(level)) && hasLevel(fields.get(base), fields.get(level), fields));
  const previous = levels.map((level) => [`Add change since previous ${fields.get(level).caption}`, `${base}~previous:${level}`]);
  const master = JSON.stringify({ [BRANCH]: MASTER });
  const scenarios = showsBranches(layout) ? [["Add difference from master", `${base}~from:${master}`], ["Add % change from master", `${base}~change:${master}`]] : [];
  return [...scenarios, ...sharesOf(base, layout, fields), ["Add rank", `${base}~rank`], ...previous, ...along].filter(asked);
};
