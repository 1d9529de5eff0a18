// The words that say which numbers a chart or a card shows.
import { listBranchLevels } from "../pivot/model/branches.js";
import { describeFilter, describeOnly } from "../pivot/model/filter.js";
import { say } from "../pivot/model/language.js";

export const describeTitle = ({ rows, columns, values }, fields) => {
  const captions = (names) => names.map((name) => fields.get(name)).filter(({ comparison }) => !comparison).map(({ caption }) => caption).join(", ");
  const [shown, levels] = [captions(values), captions([...rows, ...columns])];
  return shown && levels ? say("{values} by {levels}", { values: shown, levels }) : shown || levels;
};

// A slicing hierarchy has no total, so the numbers are those of one member unless the layout names one of its levels.
export const describeDefaults = ({ rows, columns, where, only }, fields) => {
  const named = new Set([...rows, ...columns, ...[where, ...only].flatMap(Object.keys)].map((name) => fields.get(name)?.id));
  const fixed = [...fields.values()].filter(({ slicing, hierarchy, id }) => slicing && hierarchy && !named.has(id));
  return [...new Set(fixed.map(({ hierarchy }) => say("{hierarchy}: default member", { hierarchy })))];
};

// Returns a few words for each filter of a layout, and for its branch and its time zone.
export const describeFilters = ({ rows, columns, where, having, only, branch, zone }, fields) => [
  ...Object.entries({ ...where, ...having }).map(([name, filter]) => `${fields.get(name)?.caption ?? name}: ${describeFilter(filter, fields.get(name) ?? { type: "" })}`),
  ...(only.length ? [say("Only {members}", { members: describeOnly(only, fields) })] : []),
  ...(branch && !listBranchLevels({ rows, columns, where }).length ? [`Branch: ${branch}`] : []),
  ...(zone ? [say("Time zone: {zone}", { zone })] : []),
];
