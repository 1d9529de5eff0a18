// Writes numbers, dates and members exactly, in the format of the model and with the signs and names of the reader's language.
import { writerOfRanges } from "./ranges.js";
import { cacheByLocale, isEmbedded, isolate, locale, say } from "./language.js";

export const NOT_AVAILABLE = "N/A";

// The same patterns as in format.py.
export const LITERAL = /"([^"]*)"|\\(.)/g;
const TEXT = /(?:"[^"]*"|\\.|[A-Za-z][1-9]?|[^A-Za-z#0-9.,;"\\_*?@[\]])*/.source;
const NUMBER = new RegExp(`^(${TEXT})(?=\\.?[#0])((?:#(?:,*#)*(?:,*0)*|0(?:,*0)*)?)(?:(?:\\.(0+#*|#+))?(,*)|(\\.))(${TEXT})$`);
const INTEGER = /^u?(big|huge|small|tiny)?int/;
const grouping = cacheByLocale(() => new Intl.NumberFormat(locale, { useGrouping: true }));
export const findSigns = cacheByLocale(() => ({ group: ",", ...Object.fromEntries(grouping().formatToParts(12_345.5).map(({ type, value }) => [type, value])) }));
export const POINT = findSigns().decimal; // that of the browser, which spreadsheets share
const THOUSANDS = /\B(?=(?:\d{3})+$)/g;

// A finite number as its sign, its digits, and how many of them are after the point. Long numbers arrive as texts.
const digitsOf = (value) => {
  const [mantissa, exponent = "0"] = String(value).toLowerCase().split("e");
  const [whole, fraction = ""] = mantissa.replace(/^[-+]/, "").split(".");
  return { negative: mantissa[0] === "-", digits: whole + fraction, scale: fraction.length - Number(exponent) };
};

// Round half away from zero; the result has `most` decimal places.
const rounded = ({ digits, scale }, most) => {
  if (scale <= most) return digits + "0".repeat(most - scale);
  const cut = digits.length - (scale - most);
  if (cut < 0) return "0";
  return String(BigInt(digits.slice(0, cut) || "0") + (digits[cut] >= "5" ? 1n : 0n));
};

const write = (value, { before, after, grouped, percent, thousands = 0, whole, least, most }) => {
  const number = digitsOf(value);
  if (percent) number.scale -= 2;
  number.scale += 3 * thousands;
  const digits = rounded(number, most).replace(/^0+/, "").padStart(most, "0");
  let integer = digits.slice(0, digits.length - most).padStart(whole, "0");
  if (grouped) integer = locale && /^[1-9]/.test(integer) ? grouping().format(BigInt(integer)) : integer.replace(THOUSANDS, findSigns().group);
  const rest = digits.slice(digits.length - most);
  const fraction = rest.slice(0, least) + rest.slice(least).replace(/0+$/, "");
  const sign = number.negative && /[1-9]/.test(digits) ? "-" : "";
  return `${sign}${before}${fraction ? `${integer}${findSigns().decimal}${fraction}` : integer || "0"}${after}`;
};

export const numberFormat = (pattern) => {
  const found = NUMBER.exec(pattern);
  if (!found) return null;
  const [, before, digits, fraction = "", commas = "", point = "", after] = found;
  const percentSigns = (before + after).replace(LITERAL, "").split("%").length - 1;
  if (percentSigns > 1) return null;
  const unquote = (text) => text.replace(LITERAL, "$1$2");
  const least = fraction.replaceAll("#", "").length;
  return { before: unquote(before), after: point + unquote(after), grouped: digits.includes(","), percent: percentSigns === 1, thousands: commas.length, whole: digits.replace(/[^0]/g, "").length, least, most: fraction.length };
};

// Whether a format shows a share as a hundred times its value. A quoted % is only text.
export const isPercent = (format) => Boolean(format && numberFormat(format)?.percent);

// Without a format, a double has two decimal places, or three digits that count if it is small.
const isNumber = (value) => value !== null && value !== "" && Number.isFinite(Number(value));
const placesFor = (size) => (size === 0 || size >= 1 ? 2 : Math.min(20, 2 - Math.floor(Math.log10(size))));
const writeDouble = (value) => write(value, { before: "", after: "", grouped: true, percent: false, whole: 1, least: 0, most: placesFor(Math.abs(Number(value))) });

const named = (options) => {
  const format = cacheByLocale(() => new Intl.DateTimeFormat(locale, { timeZone: "UTC", calendar: "gregory", ...options }));
  return (at) => format().format(at);
};
const padded = (number, width = 2, fill = "0") => String(number).padStart(width, fill);
const DIRECTIVES = {
  a: named({ weekday: "short" }),
  A: named({ weekday: "long" }),
  b: named({ month: "short" }),
  B: named({ month: "long" }),
  d: (at) => padded(at.getUTCDate()),
  e: (at) => padded(at.getUTCDate(), 2, " "),
  f: (at) => padded(at.getUTCMilliseconds() * 1000, 6),
  F: (at) => strftime(at, "%Y-%m-%d"),
  H: (at) => padded(at.getUTCHours()),
  I: (at) => padded(at.getUTCHours() % 12 || 12),
  j: (at) => padded((Date.UTC(at.getUTCFullYear(), at.getUTCMonth(), at.getUTCDate()) - Date.UTC(at.getUTCFullYear(), 0, 0)) / 86_400_000, 3),
  m: (at) => padded(at.getUTCMonth() + 1),
  M: (at) => padded(at.getUTCMinutes()),
  p: (at) => (at.getUTCHours() < 12 ? say("AM") : say("PM")),
  S: (at) => padded(at.getUTCSeconds()),
  T: (at) => strftime(at, "%H:%M:%S"),
  u: (at) => String(at.getUTCDay() || 7),
  w: (at) => String(at.getUTCDay()),
  y: (at) => padded(at.getUTCFullYear() % 100),
  Y: (at) => String(at.getUTCFullYear()),
  "%": () => "%",
};
const strftime = (at, pattern) => pattern.replace(/%(.)/g, (all, name) => DIRECTIVES[name]?.(at) ?? all);

const OFFSET = /(Z|[+-]\d\d:\d\d)$/;
const time = (value) => value.replace("T", " ").replace(/Z$/, "").replace(OFFSET, " $1");
const timeFormat = (pattern) => (value) => {
  const at = new Date(value.includes("T") ? `${value.replace(OFFSET, "")}Z` : /^\d+:/.test(value) ? `1970-01-01T${value}Z` : `${value}T00:00:00Z`);
  return Number.isNaN(at.getTime()) ? time(value) : strftime(at, pattern);
};

// Without a format, a date is written as in the reader's language. Its time stays as it is.
const numericDay = cacheByLocale(() => new Intl.DateTimeFormat(locale, { timeZone: "UTC", year: "numeric", month: "2-digit", day: "2-digit" }));
const date = (value) => time(value).replace(/^\d{4}-\d\d-\d\d(?= |$)/, (day) => numericDay().format(new Date(`${day}T00:00:00Z`)));

const plain = (value) => (Array.isArray(value) ? `[${value.map((each) => each ?? "null").join(", ")}]` : String(value));

// ---- parts of dates ----

const MONTHS = ["January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November", "December"];
const WEEKDAYS = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
const within = (number, most) => Number.isInteger(number) && number >= 1 && number <= most;
const monthName = (number) => within(number, 12) && DIRECTIVES.B(Date.UTC(2024, number - 1));
const weekdayName = (number) => within(number, 7) && DIRECTIVES.A(Date.UTC(2024, 0, number)); // this year began on a Monday
// The names of the members by the SQL function of their level; false for a member that has none.
const PARTS = {
  month: monthName,
  monthname: (name) => monthName(MONTHS.indexOf(name) + 1),
  quarter: (number) => within(number, 4) && say("Q{quarter}", { quarter: number }),
  isodow: weekdayName,
  dayofweek: (number) => weekdayName(number || 7),
  dayname: (name) => weekdayName(WEEKDAYS.indexOf(name) + 1),
};
const hasNames = ({ part, format, short = "" }) => Object.hasOwn(PARTS, part) && !format && !/(^|[^a-z])(number|num|no)\.?$/i.test(short);

const [monthOfYear, shortDay] = [{ month: "long", year: "numeric" }, { dateStyle: "medium" }].map(named).map((write) => (at) => isolate(write(at)));
const SPANS = {
  week: (at) => say("Week of {day}", { day: shortDay(at) }),
  month: monthOfYear,
  quarter: (at) => say("Q{quarter} {year}", { quarter: Math.floor(at.getUTCMonth() / 3) + 1, year: String(at.getUTCFullYear()) }),
  year: (at) => String(at.getUTCFullYear()),
};
const spanWriter = (span) => (value) => {
  const at = new Date(`${value.slice(0, 10)}T00:00:00Z`);
  return Number.isNaN(at.getTime()) ? time(value) : SPANS[span](at);
};

// Returns some days as the reader's language writes them: "Mar 3 \u2013 9, 2025".
export const writeDays = ({ from, to }) => isolate(new Intl.DateTimeFormat(locale, { timeZone: "UTC", calendar: "gregory", dateStyle: "medium" }).formatRange(Date.parse(from), Date.parse(to)));

// Returns a day in a note. The Studio writes it as a query does.
export const writeDay = (day) => (isEmbedded ? writeDays({ from: day, to: day }) : day);

// ---- fields ----

// A caption such as "Late, %" is that of a value in percent.
export const findPointsPerUnit = ({ format, caption }) => (isPercent(format) ? 100 : Number(Boolean(format?.includes("%")) || /(, |\()%/.test(caption)));

// Returns the function that writes the values of a field of the cube. A measure without a value is empty.
export const writerOf = (field) => {
  const { type, format, role, part, span, ranges } = field;
  const isMember = role === "level" || role === "tree";
  const missing = isMember ? say(NOT_AVAILABLE) : "";
  const over = (writer) => (value) => (value === null || value === undefined ? missing : writer(value));
  if (ranges) return over(writerOfRanges(ranges, field.isWhole));
  if (hasNames(field)) return over((value) => PARTS[part](value) || plain(value));
  if (Object.hasOwn(SPANS, span) && !format) return over(spanWriter(span));
  if (/^(date|time)/.test(type) && !type.endsWith("[]")) return over((value) => isolate((format ? timeFormat(format) : date)(value)));
  if (!isNumeric(type)) return over(plain);
  const options = format ? numberFormat(format) : null;
  // The difference of two percentages is in points.
  if (options && field.isDifference && findPointsPerUnit(field)) Object.assign(options, { before: options.before.replace("%", ""), after: `${options.after.replace(/ ?%/, "")} ${say("pp")}` });
  if (options) return over((value) => (isNumber(value) ? write(value, options) : plain(value)));
  if (isMember) return over(plain);
  if (/^(double|float)/.test(type)) return over((value) => (isNumber(value) ? writeDouble(value) : plain(value)));
  const scale = Number(/^decimal\(\d+, ?(\d+)\)/.exec(type)?.[1] ?? 0);
  const exact = { before: "", after: "", grouped: true, percent: false, whole: 1, least: scale, most: scale };
  return over((value) => (isNumber(value) ? write(value, exact) : plain(value)));
};

// Returns the function that writes a column of a measure. Without a format, all of its values get the decimal places that a typical
// one may have, unless none needs them. `listValues` returns them.
export const writerOfColumn = (field, listValues) => {
  if (field.format || !isNumeric(field.type) || !/^(double|float)/.test(field.type)) return writerOf(field);
  const sizes = Float64Array.from(listValues().filter((value) => isNumber(value) && Number(value)), Math.abs).sort();
  const most = placesFor(sizes[sizes.length >> 1] ?? 0);
  let places = 0;
  while (places < most && sizes.some((size) => !Number.isInteger(size) && Number(size.toFixed(places)) !== Number(size.toFixed(most)))) places += 1;
  return writerOf({ ...field, format: `#,##0${places ? "." : ""}${"0".repeat(places)}` });
};

export const isNumeric = (type) => !type.endsWith("[]") && (INTEGER.test(type) || /^(double|float|decimal)/.test(type));

// Returns a number as a reader types it: with all digits and the signs of the reader's language.
export const editable = (value, { format }) => {
  const isPart = isPercent(format);
  const { negative, digits, scale } = digitsOf(value);
  const all = write({ toString: () => `${negative ? "-" : ""}${digits}e${(isPart ? 2 : 0) - scale}` }, { before: "", after: "", grouped: false, percent: false, whole: 1, least: 0, most: Math.max(0, scale - (isPart ? 2 : 0)) });
  return isPart ? `${all}%` : all;
};

// Reads a number that was typed as the page writes it: `1,000` in English, `1.000` in German. One that a browser would round stays
// a text.
export const readNumber = (typed, { type, format, caption }) => {
  const { before = "", after = "", thousands = 0 } = (format && numberFormat(format)) || {};
  const { group, decimal } = findSigns();
  const text = typed.trim().replace(before.trim(), "").replace(/\u2212/g, "-");
  const hasUnit = Boolean(after.trim()) && text.endsWith(after.trim());
  const bare = (hasUnit ? text.slice(0, -after.trim().length) : text).replace("%", "").replace(/[\s\u00a0\u202f]/g, group.trim() ? "" : " ").trim();
  const [whole, fraction, ...more] = bare.split(decimal);
  const groups = whole.split(group.trim() || " ");
  const size = grouping().formatToParts(1e7)[2].value.length; // India writes 1,00,00,000
  const isGrouped = groups.length === 1 || [3, size].some((digits) => new RegExp(`^-?\\d{1,${digits}}( \\d{${digits}})* \\d{3}$`).test(groups.join(" ")));
  const shown = groups.join("") + (fraction ? `.${fraction}` : "");
  if (more.length || !isGrouped || !/^-?\d+(\.\d+)?$/.test(shown)) throw new Error(say("\u201c{text}\u201d is not a number. Write it as in the table, such as {example}.", { text: typed, example: writeDouble(1234.5) }));
  const exact = hasUnit && thousands ? String(subtract(`${shown}e${3 * thousands}`, 0)) : shown; // 12k is 12,000
  if (INTEGER.test(type) && exact.includes(".")) throw new Error(say("{field} has whole numbers only.", { field: caption }));
  if (isPercent(format)) return Number((Number(exact) / 100).toPrecision(15));
  return String(Number(exact)) === exact ? Number(exact) : exact;
};

// The name of a member in a sentence. A number needs that of its level.
export const nameOf = (level, member) => {
  const name = writerOf(level)(member) || say("(empty)");
  return isNumeric(level.type) && member !== null && !(hasNames(level) && PARTS[level.part](member)) ? `${level.caption} ${name}` : name;
};

// Returns the names of the members of a cell, each with its last level. Parts of one date are one name: "January 2026".
const namesOf = (fields, members) => {
  const all = Object.entries(members).map(([level, member]) => ({ field: fields.get(level), member }));
  return all.flatMap(({ field, member }) => {
    const own = all.filter((each) => each.member !== null && field.date && each.field.date === field.date);
    const parts = Object.fromEntries(own.map((each) => (each.field.part === "monthname" ? ["month", MONTHS.indexOf(each.member) + 1] : [each.field.part, each.member])));
    if (!["year", "quarter", "month", "monthname", "day"].includes(field.part) || member === null) return [[field, nameOf(field, member)]];
    if (own.some((each) => each.field.span === "day")) return [];
    const finest = ["day", "month", "quarter"].find((each) => each in parts);
    const isKnown = within(parts.year, 9999) && parts.year >= 100 && (finest === "quarter" || (finest && within(parts.month, 12)));
    if (!isKnown) return [[field, nameOf(field, member)]];
    if (field.part.replace("name", "") !== finest) return [];
    const at = new Date(Date.UTC(parts.year, (parts.month ?? 3 * parts.quarter) - 1, parts.day ?? 1));
    return [[field, (SPANS[finest] ?? shortDay)(at)]];
  });
};

// The members of a cell in a sentence.
export const nameOfMembers = (fields, members) => namesOf(fields, members).map(([, name]) => name).join(", ");

// The last one of them in a heading.
export const nameOfLast = (fields, members) => {
  const [field, name] = namesOf(fields, members).at(-1);
  return name.startsWith(`${field.caption} `) ? name.slice(field.caption.length + 1) : name;
};

// ---- arithmetic with all digits ----

// Returns the difference of two numbers as a whole number, with the number of its decimal places.
const exactDifference = (a, b) => {
  const [one, other] = [digitsOf(a), digitsOf(b)];
  const scale = Math.max(0, one.scale, other.scale);
  const whole = ({ negative, digits, scale: own }) => BigInt(digits) * 10n ** BigInt(scale - own) * (negative ? -1n : 1n);
  return [whole(one) - whole(other), scale];
};

// Returns a - b. A result that a browser would round is a text.
export const subtract = (a, b) => {
  const [difference, scale] = exactDifference(a, b);
  const digits = String(difference < 0n ? -difference : difference).padStart(scale + 1, "0");
  const text = `${difference < 0n ? "-" : ""}${digits.slice(0, digits.length - scale)}.${digits.slice(digits.length - scale)}`.replace(/\.?0*$/, "");
  return String(Number(text)) === text ? Number(text) : text;
};

// Compares two values of a measure, numbers by all of their digits.
export const compare = (a, b, numeric) => {
  if (!numeric) return a < b ? -1 : a > b ? 1 : 0;
  const near = Number(a) - Number(b);
  if (near !== 0 || (typeof a === "number" && typeof b === "number")) return near;
  const [difference] = exactDifference(a, b);
  return difference < 0n ? -1 : difference > 0n ? 1 : 0;
};
