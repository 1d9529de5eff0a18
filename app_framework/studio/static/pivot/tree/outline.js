// The outline of a tree. In an answer, a short branch repeats its last node on the levels below it, and so do the rows of a
// node that has children. A table shows the first not at all, and the second once, as "Expenses (own)".
import { say } from "../model/language.js";

// Marks the members below the root of the rows or of the columns. `levels` are their levels. Afterwards each member has
// `last`, its last repetition, whose children are shown as its own; `indent`, its depth without repetitions; and `isOwn`.
export const markOutline = (root, levels, fields) => {
  const trees = levels.map((name) => fields.get(name)?.tree);
  if (!trees.some(Boolean)) return;
  const repeats = ({ depth, member, parent }) => depth > 1 && trees[depth - 1] !== undefined && trees[depth - 1] === trees[depth - 2] && member === parent.member;
  const mark = (member, indent) => {
    member.indent = indent;
    member.last = member;
    for (const child of member.children.values()) {
      child.isRepeated = repeats(child) && member.children.size === 1;
      child.isOwn = repeats(child) && !child.isRepeated;
      mark(child, child.isRepeated ? indent : indent + 1);
      if (child.isRepeated) member.last = child.last;
    }
  };
  mark(root, 0);
};

// Returns the members that are shown below one. Items with no data include the own rows of every node, which are left out.
export const membersBelow = (member, { all }, count) => {
  const isEmpty = ({ cells }) => cells.every((row) => row.slice(-count).every((value) => value === null || Number(value) === 0));
  return [...(member.last ?? member).children.values()].filter((child) => !(child.isOwn && all.length && isEmpty(child)));
};

// Returns the name of a member, given the text of its node.
export const nameInOutline = ({ isOwn, isRepeated }, text) => (isRepeated ? "" : isOwn ? say("{member} (own)", { member: text }) : text);

// Returns the members from the top down to one, or down to its last repetition.
export const lineageOf = (member) => {
  const found = [];
  for (let each = member.last ?? member; each.parent; each = each.parent) found.unshift(each);
  return found;
};

// Returns the names along the path of a member, without repetitions. `write` gets each node and its position.
export const namesOf = (member, write) => lineageOf(member).flatMap((each, at) => (each.isRepeated ? [] : [nameInOutline(each, write(each.member, at))]));

// Returns the heading of some levels, in which several levels of a tree have its name once.
export const captionOfLevels = (levels, fields) => {
  const trees = levels.map((name) => fields.get(name).tree);
  const isShared = (at) => trees[at] !== undefined && trees.indexOf(trees[at]) !== trees.lastIndexOf(trees[at]);
  return levels.flatMap((name, at) => (!isShared(at) ? [fields.get(name).caption] : trees[at] === trees[at - 1] ? [] : [fields.get(trees[at]).caption])).join(" \u203a ");
};
