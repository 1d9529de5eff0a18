// Levels that group a number into ranges: {ranges: "amount", width: 10}, or {ranges: "amount", bounds: [0, 10, 100]}.
// A member is the lower bound of its range, so ranges are sorted like numbers. The upper bound belongs to the next range.
import { quoted } from "./formula.js";
import { locale } from "./language.js";

export const BOUNDS_MAX = 100;
const PLACES_MAX = 6;

const placesOf = (number) => String(number).split(".")[1]?.length ?? 0;
const isBound = (number) => typeof number === "number" && Math.abs(number) < 1e15 && !String(number).includes("e") && placesOf(number) <= PLACES_MAX;
const scaleOf = ({ width, bounds = [width] }) => Math.max(...bounds.map(placesOf));

export const areRanges = ({ ranges, width, bounds }) => {
  if (typeof ranges !== "string") return false;
  if (bounds === undefined) return isBound(width) && width > 0;
  return Array.isArray(bounds) && bounds.length > 0 && bounds.length <= BOUNDS_MAX && bounds.every((each, at) => isBound(each) && (!at || each > bounds[at - 1]));
};

export const typeOfRanges = (ranges) => (scaleOf(ranges) ? `decimal(38,${scaleOf(ranges)})` : "int64");

// Returns the number of a row in an expression: the member of a level, or the value that a measure aggregates.
export const numberOf = ({ name, role }) => quoted(role === "measure" ? `row.${name}` : name);

// Returns the expression of the level. Rounding keeps 0.3 out of the range from 0.2, where a division of doubles puts it.
export const expressionOfRanges = (ranges, field) => {
  const { width, bounds } = ranges;
  const [number, scale] = [numberOf(field), scaleOf(ranges)];
  const cases = () => bounds.toReversed().map((bound) => `WHEN ${number} >= ${bound} THEN ${bound}`).join(" ");
  const lower = bounds ? `CASE ${cases()} WHEN ${number} < ${bounds[0]} THEN ${bounds[0]} - 1 END` : `floor(round(${number} / ${width}, 12)) * ${width}`;
  return `TRY_CAST(${lower} AS ${scale ? `DECIMAL(38, ${scale})` : "BIGINT"})`;
};

// Returns the function that names a range. Those of whole numbers end with their last one, as in Excel.
export const writerOfRanges = (ranges, isWhole) => {
  const { width, bounds } = ranges;
  const scale = scaleOf(ranges);
  const write = new Intl.NumberFormat(locale, { maximumFractionDigits: scale, useGrouping: "min2" }).format;
  return (member) => {
    const from = Number(member);
    if (bounds && from < bounds[0]) return `< ${write(bounds[0])}`;
    const next = bounds ? bounds.find((bound) => bound > from) : from + width;
    if (next === undefined) return `\u2265 ${write(from)}`;
    const to = isWhole && !scale ? next - 1 : next;
    return to === from ? write(from) : `${write(from)} \u2013 ${write(to)}`;
  };
};
