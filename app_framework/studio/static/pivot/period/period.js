// The period that a page shows, as plain data, and what it means for queries:
//
//   {date: "order_date", range: "last month", grain: "week", compare: "year"}
//
// `date` names one of `cube.dates`, by default the first. `range` is a relative period in the words of the query API, or
// {from, to} with two days; without it, all time counts. `compare` is "previous" or "year". Every key may be missing.
// The node works out which days these are, see plan.js.
import { writeDays } from "../model/format.js";
import { isTranslated, hasText, say } from "../model/language.js";

export const UNITS = ["day", "week", "month", "quarter", "year"];
export const COMPARISONS = { previous: "previous period", year: "previous year" };
export const OF_LATEST = " as of latest data";

const YEARS = ["this year", "last year", "last 3 years"];
const QUARTERS = ["this quarter", "last quarter", "last 4 quarters", "year to date", ...YEARS];
const MONTHS = ["this month", "last month", "last 3 months", "last 12 complete months", ...QUARTERS];
const WEEKS = ["this week", "last week", "last 4 weeks"];
const DAYS = ["today", "yesterday", "last 7 days", "last 30 days", ...WEEKS, "month to date", ...MONTHS];
export const PRESETS = { day: DAYS, week: WEEKS, month: MONTHS, quarter: QUARTERS, year: YEARS }; // by the finest unit of a date

export class PeriodError extends Error {}

export const isPeriod = ({ date, range, grain, compare, ...others }) => {
  const isDay = (text) => /^\d{4}-\d\d-\d\d$/.test(text) && !Number.isNaN(Date.parse(text));
  const isRange = !range || typeof range === "string" || (isDay(range.from) && isDay(range.to) && range.from <= range.to);
  return isRange && !Object.keys(others).length && (!date || typeof date === "string") && (!grain || UNITS.includes(grain)) && (!compare || Object.hasOwn(COMPARISONS, compare));
};

// Returns the date of a period: {name, names, unit, day}; undefined if the cube does not have it.
export const dateOf = (cube, period) => (period?.date ? listDates(cube).find(({ name }) => name === period.date) : cube.dates?.[0]);

// Returns the dates that a reader can choose. A cube without a main date has them as `other_dates`.
export const listDates = (cube) => cube.other_dates ?? cube.dates ?? [];

// ---- the range ----

export const wordsOf = (range) => (typeof range === "string" ? range : `${range.from} to ${range.to}`);

// Returns the name of a relative period. A catalogue cannot have all that the node understands.
export const nameOfRange = (words) => {
  const name = words[0].toUpperCase() + words.slice(1);
  if (!isTranslated || hasText(name)) return say(name);
  if (words.endsWith(OF_LATEST)) return say("{period} as of latest data", { period: nameOfRange(words.replace(OF_LATEST, "")) });
  const [, from, to] = /^([\d-]{10}) to ([\d-]{10})$/.exec(words) ?? [];
  if (from) return writeDays({ from, to });
  const [, count, units] = /^last (\d+) (.+)$/.exec(words) ?? [];
  return hasText(`Last {count} ${units}`) ? say(`Last {count} ${units}`, { count: Number(count) }) : say("Custom period");
};

// Returns the `where` of a period. Its key is a name of the date that the filters in `others` do not use.
export const filterOf = (cube, period, others = {}) => {
  if (!period?.range) return {};
  const date = dateOf(cube, period);
  if (!date) throw new PeriodError(period.date ? say("This cube has no date \u201c{date}\u201d.", { date: period.date }) : say("This cube has no dates."));
  return { [date.names.find((name) => !Object.hasOwn(others, name))]: { relative: wordsOf(period.range) } };
};

// ---- the grain ----

export const grainsOf = ({ unit }) => (unit === "week" ? ["week"] : UNITS.slice(UNITS.indexOf(unit)));
export const nameOfGrain = (date, grain) => `${date.name.replaceAll(".", "_")}_by_${grain}`;
export const truncate = (day, grain) => (grain === "day" ? day : `CAST(date_trunc('${grain}', ${day}) AS DATE)`);
