// Moves a layout between its forms: on one branch, or with branches side by side.
import { BRANCH, MASTER, listBranchLevels, showsBranches } from "./branches.js";
import { baseOf, versusBranchOf } from "./derived.js";
import { membersOf } from "./filter.js";
import { isNumeric } from "./format.js";

const dropFilter = ({ [BRANCH]: _, ...where }) => where;

const listKept = ({ where }) => {
  const { members, isExcluded } = membersOf(where[BRANCH] ?? []);
  return isExcluded ? [] : members;
};

// Returns the one branch that all numbers of a layout are from; null for master, and for branches side by side.
export const findBranch = (layout) => {
  if (showsBranches(layout)) return null;
  const branch = listBranchLevels(layout).length ? listKept(layout)[0] : layout.branch;
  return branch && branch !== MASTER ? branch : null;
};

// Returns a layout without the level of branches. It is on the scenario that the layout is about, or else on master.
export const toOneBranch = (layout) => {
  const scenarios = listKept(layout).filter((name) => name !== MASTER);
  const chosen = BRANCH in layout.where ? null : layout.branch;
  const [rows, columns] = [layout.rows, layout.columns].map((levels) => levels.filter((level) => level !== BRANCH));
  return { ...layout, rows, columns, where: dropFilter(layout.where), branch: scenarios.length === 1 ? scenarios[0] : chosen };
};

// Returns a layout on another branch. If it shows branches side by side, these are master and that one.
export const moveToBranch = (layout, branch) => ({ ...layout, branch, where: showsBranches(layout) ? { ...layout.where, [BRANCH]: [MASTER, branch] } : dropFilter(layout.where) });

// Returns a layout that shows its branch beside master, with the difference of each number.
export const besideMaster = (layout, fields) => {
  const branch = findBranch(layout);
  if (!branch) return layout;
  const addDifference = (name) => (fields.hasPlain(name) && isNumeric(fields.get(name).type) ? [name, `${name}~from:${JSON.stringify({ [BRANCH]: MASTER })}`] : [name]);
  const sort = layout.sort?.by ? { ...layout.sort, at: [branch, ...(layout.sort.at ?? [])] } : layout.sort;
  return moveToBranch({ ...layout, columns: [BRANCH, ...layout.columns], values: [...new Set(layout.values.flatMap(addDifference))], sort }, branch);
};

// Returns members of a cell with the branches that the layout compares its branch with, because a difference needs both.
export const addComparedBranches = (members, { values }, fields) => {
  const compared = values.map((name) => versusBranchOf(name, fields)?.members[BRANCH]).filter(Boolean);
  return compared.length && Object.hasOwn(members, BRANCH) ? { ...members, [BRANCH]: [...new Set([...compared, members[BRANCH]])] } : members;
};

// Returns a layout without the differences that its filter leaves nothing to compare for.
export const dropLostDifferences = (layout, fields) => {
  if (!(BRANCH in layout.where)) return layout;
  const { members, isExcluded } = membersOf(layout.where[BRANCH]);
  const isLost = (name) => {
    const compared = versusBranchOf(name, fields)?.members[BRANCH];
    return compared && (members.includes(compared) === isExcluded || (!isExcluded && members.length === 1));
  };
  const sort = layout.sort?.by && isLost(layout.sort.by) ? { ...layout.sort, by: baseOf(layout.sort.by) } : layout.sort;
  return { ...layout, sort, values: [...new Set(layout.values.map((name) => (isLost(name) ? baseOf(name) : name)))] };
};

// Returns the name of a download. A CSV file has no other place for its branch.
export const nameFile = (name, ending, branch) => `${name}${branch && branch !== MASTER ? ` (${branch})` : ""}.${ending}`;
