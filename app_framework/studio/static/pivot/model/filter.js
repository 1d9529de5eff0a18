// Filters: their members, their combination, and their description in a few words.
import { entryOf } from "./entries.js";
import { nameOfRange } from "../period/period.js";
import { nameOfMembers, writeDays, writerOf } from "./format.js";
import { isTranslated, isEmbedded, say, sayList } from "./language.js";

const MEMBERS_NAMED = 3;

// The members that a filter names, and whether it leaves them out.
export const membersOf = (filter) => {
  if (Array.isArray(filter)) return { members: filter, isExcluded: false };
  if (typeof filter !== "object" || filter === null) return { members: [filter], isExcluded: false };
  return "not" in filter ? { members: [filter.not].flat(), isExcluded: true } : { members: [], isExcluded: false };
};

// Whether a filter lists members, to keep or to exclude them.
export const listsMembers = (filter) => typeof filter !== "object" || filter === null || Array.isArray(filter) || "not" in filter;

export const isDay = (value) => /^\d{4}-\d\d-\d\d$/.test(value);

// Whether a value is a time of a day, which stands for all of its times in a filter.
export const isWithinDay = (value, day) => isDay(day) && String(value).startsWith(`${day}T`);

// Returns the filter that keeps what two lists of members both keep.
export const both = (first, second) => {
  if (first === undefined) return second;
  const [kept, other] = [first, second].map(membersOf).sort((a, b) => a.isExcluded - b.isExcluded);
  if (kept.isExcluded) return { not: [...new Set([...kept.members, ...other.members])] };
  const covers = ({ members }, member) => members.some((each) => each === member || isWithinDay(member, each));
  const finer = other.isExcluded ? [] : other.members.filter((member) => kept.members.some((day) => isWithinDay(member, day)));
  return [...new Set([...kept.members.filter((member) => covers(other, member) !== other.isExcluded), ...finer])];
};

// The same for the filters of several levels.
export const intersect = (first, second) => ({ ...first, ...Object.fromEntries(Object.entries(second).map(([level, filter]) => [level, both(entryOf(first, level), filter)])) });

// Returns the cells that a layout keeps, in a few words.
export const describeOnly = (only, fields) => sayList("{first} or {second}", only.map((filters) => {
  const entries = Object.entries(filters).filter(([level]) => fields.has(level));
  const isOne = ([, filter]) => typeof filter !== "object" || filter === null;
  const others = entries.filter((each) => !isOne(each)).map(([level, filter]) => `${fields.get(level).caption} ${describeFilter(filter, fields.get(level))}`);
  return [nameOfMembers(fields, Object.fromEntries(entries.filter(isOne))), ...others].filter(Boolean).join(", ");
}));

// Returns a filter in a few words.
export const describeFilter = (filter, field, most = MEMBERS_NAMED, write = writerOf({ role: "level", ...field })) => {
  if (!listsMembers(filter)) {
    const { from, to, above, below, prefix, contains, path, relative } = filter;
    if (relative !== undefined) return isTranslated ? nameOfRange(String(relative)) : String(relative);
    if (prefix !== undefined) return say("begins with {text}", { text: prefix });
    if (contains !== undefined) return say("contains {text}", { text: contains });
    if ("all" in filter || "none" in filter) return [["with {members}", filter.all], ["without {members}", filter.none]].filter(([, members]) => members !== undefined).map(([text, members]) => say(text, { members: sayList("{first} and {second}", [members].flat().map(write)) })).join(", ");
    if (path) return path.map((members) => members.join(" \u203a ")).join(", ");
    if (above !== undefined || below !== undefined) return Object.entries(filter).map(([end, bound]) => say(`${end === "to" ? "up to" : end} {value}`, { value: write(bound) })).join(", ");
    return from === undefined ? say("up to {value}", { value: write(to) }) : to === undefined ? say("from {value}", { value: write(from) }) : say("{from} to {to}", { from: write(from), to: write(to) });
  }
  const { members, isExcluded } = membersOf(filter);
  const names = members.slice(0, most).map(write).join(", ");
  const listed = members.length > most ? say("{members} and {count} more", { members: names, count: members.length - most }) : names || say("nothing");
  return isExcluded ? say("not {members}", { members: listed }) : listed;
};

// The days that a relative period stood for in an answer.
export const describeDays = ({ from, to }) => (isEmbedded ? writeDays({ from, to }) : from === to ? from : `${from} to ${to}`);
