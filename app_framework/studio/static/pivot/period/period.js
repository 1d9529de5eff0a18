// The period that a page shows, as plain data, and what it means for queries:
//
//   {date: "order_date", range: "last month", grain: "week", compare: "year"}
//
// `date` names one of `cube.dates`, by default the first. `range` is a relative period in the words of the query API, or
// {from, to} with two days; without it, all time counts. `compare` is "previous" or "year". Every key may be missing.
import { quoted } from "../model/formula.js";

export const UNITS = ["day", "week", "month", "quarter", "year"];
export const COMPARISONS = { previous: "previous period", year: "previous year" };
export const OF_LATEST = " as of latest data";

const YEARS = ["this year", "last year", "last 3 years"];
const QUARTERS = ["this quarter", "last quarter", "last 4 quarters", "year to date", ...YEARS];
const MONTHS = ["this month", "last month", "last 3 months", "last 12 complete months", ...QUARTERS];
const WEEKS = ["this week", "last week", "last 4 weeks"];
const DAYS = ["today", "yesterday", "last 7 days", "last 30 days", ...WEEKS, "month to date", ...MONTHS];
export const PRESETS = { day: DAYS, week: WEEKS, month: MONTHS, quarter: QUARTERS, year: YEARS }; // by the finest unit of a date

const DAY_MS = 86_400_000;
const LENGTHS = { day: [1, "day"], week: [7, "day"], month: [1, "month"], quarter: [3, "month"], year: [12, "month"] };
const WORDS = /^(?<period>.*?)(?:(?:^|,? )(?<back>\d+) (?<by>day|week|month|quarter|year)s? ago)?(?:,? as of (?<day>.+))?$/;
const COUNTED = /(?:(?<count>\d+) )?(?:complete )?(?<unit>day|week|month|quarter|year)|^(?<short>[wmqy])td$/;

export class PeriodError extends Error {}

export const isPeriod = ({ date, range, grain, compare, ...others }) => {
  const isDay = (text) => /^\d{4}-\d\d-\d\d$/.test(text) && !Number.isNaN(Date.parse(text));
  const isRange = !range || typeof range === "string" || (isDay(range.from) && isDay(range.to) && range.from <= range.to);
  return isRange && !Object.keys(others).length && (!date || typeof date === "string") && (!grain || UNITS.includes(grain)) && (!compare || Object.hasOwn(COMPARISONS, compare));
};

// Returns the date of a period: {name, names, unit, day}; undefined if the cube does not have it.
export const dateOf = ({ dates = [] }, period) => (period?.date ? dates.find(({ name }) => name === period.date) : dates[0]);

// ---- the range ----

const monthOf = (day) => 12 * Number(day.slice(0, 4)) + Number(day.slice(5, 7)) - 1;
const daysOf = ({ from, to }) => (Date.parse(to) - Date.parse(from)) / DAY_MS + 1;
const addDays = (day, count) => new Date(Date.parse(day) + count * DAY_MS).toISOString().slice(0, 10);

// Fixed days become words too, because the node turns words into filters on dates, times, and columns such as year and month.
const wordsOf = (range, unit) => {
  if (typeof range === "string") return range.toLowerCase().trim().replace(/\s+/g, " ");
  const months = (each) => `last ${Math.floor(monthOf(range.to) / LENGTHS[each][0]) - Math.floor(monthOf(range.from) / LENGTHS[each][0]) + 1} ${each}s`;
  const weekOf = (day) => Math.floor((Date.parse(day) / DAY_MS + 3) / 7); // 1 January 1970 was a Thursday
  if (unit === "week") return `last ${weekOf(range.to) - weekOf(range.from) + 1} weeks as of ${range.to}`;
  if (unit !== "day") return `${months(unit)} as of ${range.to}`;
  const isMonths = range.from.endsWith("-01") && addDays(range.to, 1).endsWith("-01");
  return isMonths ? `previous ${monthOf(range.to) - monthOf(range.from) + 1} months as of ${addDays(range.to, 1)}` : `last ${daysOf(range)} days as of ${range.to}`;
};

// Returns the `where` of a period. Its key is a name of the date that the filters in `others` do not use.
export const filterOf = (cube, period, others = {}) => {
  if (!period?.range) return {};
  const date = dateOf(cube, period);
  if (!date) throw new PeriodError(period.date ? `This cube has no date \u201c${period.date}\u201d.` : "This cube has no dates.");
  return { [date.names.find((name) => !(name in others))]: { relative: wordsOf(period.range, date.unit) } };
};

// Returns the days of a period in an answer, {from, to}; undefined for all time.
export const daysIn = (answer, cube, period, others = {}) => {
  const [name] = Object.keys(filterOf(cube, period, others));
  return answer.periods?.find(({ field }) => field === `where.${name}`);
};

// ---- the grain ----

export const grainsOf = ({ unit }) => (unit === "week" ? ["week"] : UNITS.slice(UNITS.indexOf(unit)));
export const nameOfGrain = (date, grain) => `${date.name.replaceAll(".", "_")}_by_${grain}`;
export const truncate = (day, grain) => (grain === "day" ? day : `CAST(date_trunc('${grain}', ${day}) AS DATE)`);

// Returns {level, define} for the grain of a period. The members of the level are the first days of its weeks or months.
export const grainOf = (cube, period) => {
  const date = dateOf(cube, period);
  const level = nameOfGrain(date, period.grain);
  return { level, define: { [level]: { expression: truncate(date.day, period.grain) } } };
};

// ---- the comparison ----

const times = (count, unit) => ({ count: count * LENGTHS[unit][0], unit: LENGTHS[unit][1] });

// Returns how far back the earlier period is: {count, unit}, in days or months. Without a range, it is one unit of the grain.
// Weeks go back by 52 weeks instead of a year, so that a Monday meets a Monday.
export const shiftOf = (cube, period) => {
  const { period: words, by } = period.range ? WORDS.exec(wordsOf(period.range, dateOf(cube, period).unit)).groups : { period: period.grain ?? "year" };
  const { count = 1, unit: named, short } = COUNTED.exec(words)?.groups ?? {};
  const unit = named ?? UNITS.find((each) => each[0] === short) ?? (words ? "day" : by);
  if (period.compare === "year") return unit === "week" ? times(52, "week") : times(1, "year");
  return times(Number(count), unit);
};

// Returns the period with which another one is compared.
export const earlierOf = (cube, period) => {
  const { compare, ...same } = period;
  if (!period.range) return same;
  const shift = shiftOf(cube, period);
  const { period: words, back = 0, by = shift.unit, day } = WORDS.exec(wordsOf(period.range, dateOf(cube, period).unit)).groups;
  const before = times(Number(back), by);
  if (before.unit !== shift.unit) throw new PeriodError(`\u201c${period.range}\u201d cannot be compared with the ${COMPARISONS[compare]}. Choose fixed dates instead.`);
  return { ...same, range: `${words || `this ${by}`} ${before.count + shift.count} ${shift.unit}s ago${day ? ` as of ${day}` : ""}` };
};

// Returns the expression of the day that a row of the earlier period is compared with.
export const moveDay = (day, { count, unit }) => `CAST(${day} + to_${unit}s(${count}) AS DATE)`;

const MOVED_PARTS = ["year", "quarter", "month", "monthname", "isoyear", "week", "day", "dayofyear"];

// Returns the expression of a level for rows of the earlier period: the member that they are compared with. Returns null for
// levels that keep their members, such as the weekday. A day that the later month lacks has no member, and counts in totals only.
export const moveLevel = (date, field, shift) => {
  const moved = moveDay(date.day, shift);
  const existing = (member) => (shift.unit === "month" ? `CASE WHEN day(${moved}) = day(${date.day}) THEN ${member} END` : member);
  if (MOVED_PARTS.includes(field.part)) return field.part.startsWith("day") ? existing(`${field.part}(${moved})`) : `${field.part}(${moved})`;
  if (!field.span) return null;
  const type = field.type === "date" ? "DATE" : field.type.includes("[") ? "TIMESTAMPTZ" : "TIMESTAMP";
  if (field.span !== "day") return `CAST(date_trunc('${field.span}', ${moved}) AS ${type})`;
  return existing(type === "DATE" ? moved : `${quoted(field.name)} + to_${shift.unit}s(${shift.count})`);
};
