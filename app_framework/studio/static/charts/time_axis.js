// Finds the dates that members stand for, and the axis that spaces them in proportion to time.
import { escapeText, findDayPattern } from "./library.js";
import { locale, say } from "../pivot/model/language.js";

const DAY_MS = 86_400_000;
const MONTH_NAMES = ["January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November", "December"];
// The parts that may follow each other in a date.
const NEXT = { "": ["year", "isoyear"], year: ["quarter", "month", "monthname", "dayofyear"], quarter: ["month", "monthname"], month: ["day"], monthname: ["day"], isoyear: ["week"], week: [], dayofyear: [], day: ["hour"], hour: ["minute"], minute: [] };
const COARSE = ["year", "isoyear", "quarter", "month", "monthname", "week", "day"]; // the parts that a date after them repeats

const isDate = ({ type }) => /^(date|timestamp)/.test(type) && !type.endsWith("[]");

const isSameDate = (one, other) => (one.date && other.date ? one.date === other.date : one.dimension === other.dimension);

const dateOfParts = ({ year, quarter = 1, monthname: name, month = name ? MONTH_NAMES.indexOf(name) + 1 : quarter * 3 - 2, day = 1, hour = 0, minute = 0, isoyear: weekYear, week = 1, dayofyear }) => {
  if (weekYear !== undefined) return Date.UTC(weekYear, 0, 4 - ((new Date(Date.UTC(weekYear, 0, 4)).getUTCDay() + 6) % 7) + (week - 1) * 7);
  if (dayofyear !== undefined) return Date.UTC(year, 0, dayofyear);
  const found = Date.UTC(year, month - 1, day, hour, minute);
  return year >= 100 && new Date(found).getUTCMonth() === month - 1 ? found : NaN;
};

// Times are drawn as the clocks of the table's zone show them.
const readDate = (text) => Date.parse(text.includes("T") ? `${text.replace(/(Z|[+-]\d\d:\d\d)$/, "")}Z` : text);

// Returns {places, dateOf} if some of the levels tell a date together, or null. `places` are their positions, and `dateOf` gives the
// milliseconds for their members, NaN if these are not a date.
export const findTime = (levels) => {
  const finest = levels.findLastIndex(isDate);
  if (finest >= 0) {
    const places = [...levels.keys()].filter((at) => at === finest || (at < finest && isSameDate(levels[at], levels[finest]) && (COARSE.includes(levels[at].part) || isDate(levels[at]))));
    return { places, dateOf: (members) => (members.at(-1) === null ? NaN : readDate(members.at(-1))) };
  }
  const places = [];
  for (let last = ""; ;) {
    const follows = (part) => levels.findIndex((level) => level.part === part && (!places.length || isSameDate(level, levels[places[0]])));
    const at = NEXT[last].map(follows).find((each) => each >= 0);
    if (at === undefined) break;
    places.push(at);
    last = levels[at].part;
  }
  const dateOf = (members) => (members.includes(null) ? NaN : dateOfParts(Object.fromEntries(places.map((at, index) => [levels[at].part, members[index]]))));
  return places.length ? { places, dateOf } : null;
};

// Returns the longest unit at whose beginnings all dates are.
const unitOf = (dates) => {
  const all = (test) => dates.every((each) => test(new Date(each)));
  if (!all((date) => date % DAY_MS === 0)) return "time";
  if (!all((date) => date.getUTCDate() === 1)) return "day";
  return all((date) => date.getUTCMonth() === 0) ? "year" : all((date) => date.getUTCMonth() % 3 === 0) ? "quarter" : "month";
};

const STEPS = { day: [0, 1], week: [0, 7], month: [1, 0], quarter: [3, 0], year: [12, 0] }; // months and days
const areWeekly = (dates) => dates.every((date) => (date - dates[0]) % (7 * DAY_MS) === 0);

// Returns the first and the last place of each gap between ascending dates of a level, so that no line is drawn across it.
export const findGaps = (dates, { grain, span, part }) => {
  const shift = unitOf(dates) === "day" && unitOf(dates.map((date) => date + DAY_MS)) !== "day" ? DAY_MS : 0; // the ends of months
  const found = unitOf(dates.map((date) => date + shift));
  const own = grain ?? [span, part?.replace("name", "")].find((unit) => unit in STEPS && unit !== "day");
  if (found === "time" || part === "isoyear") return [];
  const [months, days] = STEPS[own ?? (found === "day" && areWeekly(dates) ? "week" : found)];
  const step = (date, by) => {
    const at = new Date(date + shift);
    return at.setUTCMonth(at.getUTCMonth() + by * months, at.getUTCDate() + by * days) - shift;
  };
  return dates.slice(1).flatMap((date, at) => (step(dates[at], 1) <= step(date, -1) ? [...new Set([step(dates[at], 1), step(date, -1)])] : []));
};

export const toAxisDate = (date) => new Date(date).toISOString().replace(/(T00:00:00)?\.000Z$|Z$/, "");

// Returns the settings of an axis for ascending dates, with at most `ticks` labels. No label is finer than the dates.
export const timeAxis = (dates, ticks) => {
  const [unit, days] = [unitOf(dates), (dates.at(-1) - dates[0]) / DAY_MS];
  if (unit === "time") return { type: "date", nticks: ticks };
  if (unit === "day" && areWeekly(dates) && days) return { type: "date", tick0: toAxisDate(dates[0]), dtick: Math.ceil(days / 7 / ticks) * 7 * DAY_MS, tickformat: `${locale ? findDayPattern() : "%b %-d"}\n%Y` };
  if (unit === "day") return { type: "date", ...(days < ticks ? { dtick: DAY_MS } : { nticks: ticks }) };
  const least = Math.max({ month: 1, quarter: 3, year: 12 }[unit], days / 30.4 / ticks);
  const months = [1, 2, 3, 6].find((each) => each >= least) ?? Math.ceil(least / 12) * 12;
  return { type: "date", tick0: "2000-01-01", dtick: `M${months}`, tickformat: months >= 12 ? "%Y" : unit === "quarter" ? `${escapeText(say("Q{quarter}")).replaceAll("%", "%%").replace("{quarter}", "%q")}\n%Y` : "%b\n%Y" };
};
