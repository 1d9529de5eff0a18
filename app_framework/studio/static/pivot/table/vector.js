// Shows a vector of numbers in a cell: a sparkline with its length. Copies and exports have all of its elements.
import { el } from "../dom.js";
import { isNumeric, writerOf } from "../model/format.js";
import { say } from "../model/language.js";

const [WIDTH, HEIGHT] = [96, 16]; // pixels

/** About as many characters as the sparkline and its length are wide. */
export const VECTOR_CHARS = 32;

/** @typedef {{type: string, format?: string | null}} Field */

/** @param {Field} field */
export const isVector = ({ type }) => type.endsWith("[]") && isNumeric(type.slice(0, -2));

/**
 * Returns the function that draws the values of a vector measure.
 * @param {Field} field
 * @returns {(vector: (number | string | null)[]) => HTMLElement}
 */
export const makeVectorDrawer = (field) => {
  const write = writerOf({ ...field, type: field.type.slice(0, -2) });
  return (vector) => {
    const numbers = vector.map((each) => (each === null ? Number.NaN : Number(each)));
    const extremes = findExtremes(numbers, 0, numbers.length);
    const [low, high] = extremes;
    const gaps = numbers.filter((each) => !Number.isFinite(each)).length; // JSON has null for NaN, too
    const title = extremes.length ? say("From {from} to {to}", { from: write(vector[low]), to: write(vector[high]) }) : say("No numbers");
    const length = vector.length === 1 ? say("1 value") : say("{count} values", { count: vector.length });
    const warning = gaps ? el("strong", {}, `${say("{count} missing", { count: gaps })} `) : null;
    return el("span", { class: "vector", title }, warning, drawSparkline(numbers, numbers[low] ?? 0, numbers[high] ?? 0, title), length);
  };
};

/**
 * Returns the positions of the lowest and the highest finite number in a range, or nothing if it has none.
 * @param {number[]} numbers
 * @param {number} first
 * @param {number} end
 */
const findExtremes = (numbers, first, end) => {
  let [low, high] = [-1, -1];
  for (let at = first; at < end; at += 1) {
    if (!Number.isFinite(numbers[at])) continue;
    if (low < 0 || numbers[at] < numbers[low]) low = at;
    if (high < 0 || numbers[at] > numbers[high]) high = at;
  }
  return low < 0 ? [] : [low, high];
};

/**
 * Where several elements share two pixels, their extremes are drawn, so that the worst scenario is always in sight.
 * @param {number[]} numbers
 * @param {number} low
 * @param {number} high
 * @param {string} label
 */
const drawSparkline = (numbers, low, high, label) => {
  const x = (/** @type {number} */ at) => (WIDTH * (numbers.length > 1 ? at / (numbers.length - 1) : 0.5)).toFixed(1);
  const y = (/** @type {number} */ value) => (HEIGHT * (high > low ? (high - value) / (high - low) : 0.5)).toFixed(1);
  const step = Math.ceil((2 * numbers.length) / WIDTH);
  let line = "";
  let isAfterGap = true;
  for (let first = 0; first < numbers.length; first += step) {
    const points = findExtremes(numbers, first, first + step).sort((a, b) => a - b).map((at) => `${x(at)} ${y(numbers[at])}`);
    if (points.length) line += `${isAfterGap ? "M" : "L"}${points.join("L")}`;
    isAfterGap = !points.length;
  }
  const chart = makeShape("svg", { width: WIDTH, height: HEIGHT, role: "img", "aria-label": label });
  if (low < 0 && high > 0) chart.append(makeShape("line", { x2: WIDTH, y1: y(0), y2: y(0) }));
  chart.append(makeShape("path", { d: line }));
  return chart;
};

/**
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 */
const makeShape = (tag, attributes) => {
  const shape = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) shape.setAttribute(name, String(value));
  return shape;
};
