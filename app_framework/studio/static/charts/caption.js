// The words that say which numbers a chart or a card shows.
import { describeFilter, describeOnly } from "../pivot/model/filter.js";

export const describeTitle = ({ rows, columns, values }, fields) => {
  const captions = (names) => names.map((name) => fields.get(name)).filter(({ comparison }) => !comparison).map(({ caption }) => caption).join(", ");
  return [captions(values), captions([...rows, ...columns])].filter(Boolean).join(" by ");
};

// Returns a few words for each filter of a layout, and for its branch and its time zone.
export const describeFilters = ({ where, having, only, branch, zone }, fields) => [
  ...Object.entries({ ...where, ...having }).map(([name, filter]) => `${fields.get(name)?.caption ?? name}: ${describeFilter(filter, fields.get(name) ?? { type: "" })}`),
  ...(only.length ? [`Only ${describeOnly(only, fields)}`] : []),
  ...(branch ? [`Branch: ${branch}`] : []),
  ...(zone ? [`Time zone: ${zone}`] : []),
];
