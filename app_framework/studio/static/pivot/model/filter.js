// Filters: their members, their combination, and their description in a few words.
import { entryOf } from "./entries.js";
import { nameOfMembers, writerOf } from "./format.js";

const MEMBERS_NAMED = 3;

// The members that a filter names, and whether it leaves them out.
export const membersOf = (filter) => {
  if (Array.isArray(filter)) return { members: filter, isExcluded: false };
  if (typeof filter !== "object" || filter === null) return { members: [filter], isExcluded: false };
  return "not" in filter ? { members: [filter.not].flat(), isExcluded: true } : { members: [], isExcluded: false };
};

// Whether a filter lists members, to keep or to exclude them.
export const listsMembers = (filter) => typeof filter !== "object" || filter === null || Array.isArray(filter) || "not" in filter;

// Returns the filter that keeps what two lists of members both keep.
export const both = (first, second) => {
  if (first === undefined) return second;
  const [kept, other] = [first, second].map(membersOf).sort((a, b) => a.isExcluded - b.isExcluded);
  if (kept.isExcluded) return { not: [...new Set([...kept.members, ...other.members])] };
  return kept.members.filter((member) => other.members.includes(member) !== other.isExcluded);
};

// The same for the filters of several levels.
export const intersect = (first, second) => ({ ...first, ...Object.fromEntries(Object.entries(second).map(([level, filter]) => [level, both(entryOf(first, level), filter)])) });

// Returns the cells that a layout keeps, in a few words.
export const describeOnly = (only, fields) => only.map((filters) => {
  const entries = Object.entries(filters).filter(([level]) => fields.has(level));
  const isOne = ([, filter]) => typeof filter !== "object" || filter === null;
  const others = entries.filter((each) => !isOne(each)).map(([level, filter]) => `${fields.get(level).caption} ${describeFilter(filter, fields.get(level))}`);
  return [nameOfMembers(fields, Object.fromEntries(entries.filter(isOne))), ...others].filter(Boolean).join(", ");
}).join(" or ");

// Returns a filter in a few words.
export const describeFilter = (filter, field, most = MEMBERS_NAMED, write = writerOf({ role: "level", ...field })) => {
  if (!listsMembers(filter)) {
    const { from, to, above, below, prefix, contains, path, relative } = filter;
    if (relative !== undefined) return String(relative);
    if (prefix !== undefined) return `begins with ${prefix}`;
    if (contains !== undefined) return `contains ${contains}`;
    if ("all" in filter || "none" in filter) return [["with", filter.all], ["without", filter.none]].filter(([, members]) => members !== undefined).map(([word, members]) => `${word} ${[members].flat().map(write).join(" and ")}`).join(", ");
    if (path) return path.map((members) => members.join(" \u203a ")).join(", ");
    if (above !== undefined || below !== undefined) return Object.entries(filter).map(([end, bound]) => `${end === "to" ? "up to" : end} ${write(bound)}`).join(", ");
    return from === undefined ? `up to ${write(to)}` : to === undefined ? `from ${write(from)}` : `${write(from)} to ${write(to)}`;
  }
  const { members, isExcluded } = membersOf(filter);
  const names = members.slice(0, most).map(write).join(", ");
  const more = members.length > most ? ` and ${members.length - most} more` : "";
  return `${isExcluded ? "not " : ""}${names || "nothing"}${more}`;
};

// The days that a relative period stood for in an answer.
export const describeDays = ({ from, to }) => (from === to ? from : `${from} to ${to}`);
