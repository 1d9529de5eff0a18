// The ticks on the value axes of charts and trends, in the same notation for both.
import { isolate, locale } from "../pivot/model/language.js";

const formats = new Map(); // making one is slow

/** @param {(number | null)[]} values */
export const areWhole = (values) => values.every((value) => value === null || Number.isInteger(value));

/**
 * Returns the least and the greatest of some values.
 * @param {(number | null)[]} values
 */
export const findExtent = (values) => {
  let [least, most] = [Infinity, -Infinity];
  for (const value of values) {
    if (value === null || !Number.isFinite(value)) continue;
    least = Math.min(least, value);
    most = Math.max(most, value);
  }
  return least <= most ? [least, most] : [0, 0];
};

/**
 * Returns the labels of evenly spaced ticks. They are short, as 10K is, if about three digits tell them apart.
 * @param {number[]} ticks
 * @param {boolean} isPercent
 */
export const writeTicks = (ticks, isPercent) => {
  const largest = Math.max(...ticks.map(Math.abs));
  let notation = largest < 100 * (ticks[1] - ticks[0]) ? "compact" : "standard";
  if (largest < 1e-6 || largest >= 1e18) notation = "scientific";
  const options = { notation, maximumSignificantDigits: 15, style: isPercent ? "percent" : "decimal" };
  const key = JSON.stringify([locale, options]);
  if (!formats.has(key)) formats.set(key, new Intl.NumberFormat(locale, Object(options)));
  return ticks.map((tick) => isolate(formats.get(key).format(tick)));
};

/**
 * Returns round numbers, of which about `count` at most lie between the values. The others are for the margins of the axis.
 * @param {(number | null)[]} values
 * @param {number} count
 * @param {boolean} isWhole whether the axis counts things, which have no fractions
 */
export const listTicks = (values, count, isWhole) => {
  const [least, most] = findExtent(values);
  const span = most - least || 2; // plotly.js draws a single value with a margin of 1
  const rough = Math.max((1.1 * span) / count, isWhole ? 1 : 0);
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = power * ([1, 2, 5].find((factor) => factor * power >= rough) ?? 10);
  const first = Math.floor((least - span / 2) / step);
  const last = Math.ceil((most + span / 2) / step);
  return Array.from({ length: last - first + 1 }, (_, at) => (first + at) * step);
};
