// Filters in a few words.
import { writerOf } from "./format.js";

const MEMBERS_NAMED = 3;

// The members that a filter names, and whether it leaves them out.
export const membersOf = (filter) => {
  if (Array.isArray(filter)) return { members: filter, isExcluded: false };
  if (typeof filter !== "object" || filter === null) return { members: [filter], isExcluded: false };
  return "not" in filter ? { members: [filter.not].flat(), isExcluded: true } : { members: [], isExcluded: false };
};

// Returns a filter in a few words.
export const describeFilter = (filter, field, most = MEMBERS_NAMED, write = writerOf({ role: "level", ...field })) => {
  if (typeof filter === "object" && filter !== null && !Array.isArray(filter) && !("not" in filter)) {
    const { from, to, prefix, path, relative } = filter;
    if (relative !== undefined) return String(relative);
    if (prefix !== undefined) return `begins with ${prefix}`;
    if (path) return path.map((members) => members.join(" \u203a ")).join(", ");
    return from === undefined ? `up to ${write(to)}` : to === undefined ? `from ${write(from)}` : `${write(from)} to ${write(to)}`;
  }
  const { members, isExcluded } = membersOf(filter);
  const names = members.slice(0, most).map(write).join(", ");
  const more = members.length > most ? ` and ${members.length - most} more` : "";
  return `${isExcluded ? "not " : ""}${names || "nothing"}${more}`;
};

// The days that a relative period stood for in an answer.
export const describeDays = ({ from, to }) => (from === to ? from : `${from} to ${to}`);
