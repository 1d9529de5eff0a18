// The sparkline below a key figure. Incomplete periods are dotted, and the period that it is compared with is grey.
//
// It needs no chart library, whose start takes longer than the whole overview. The drawing stretches with its place.
import { areWhole, writeTicks } from "../charts/ticks.js";
import { el } from "../pivot/dom.js";
import { isPercent, writerOf } from "../pivot/model/format.js";
import { isolate, locale, say } from "../pivot/model/language.js";

const SIZE = 1000;
const LABELS_MAX = 4;

const svg = (tag, attributes, ...children) => {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
};
const placed = (element, style) => (Object.assign(element.style, style), element);

// Returns two to four round numbers that cover zero and the values.
const findTicks = (values, isWhole) => {
  const [least, most] = [Math.min, Math.max].map((choose) => values.reduce((found, value) => choose(found, value ?? 0), 0));
  const power = 10 ** Math.floor(Math.log10(Math.max((most - least || 1) / 3, isWhole ? 1 : 0)));
  const step = [1, 2, 2.5, 5, 10, 20].map((each) => each * power).find((each) => (!isWhole || Number.isInteger(each)) && Math.ceil(most / each) - Math.floor(least / each) <= 3);
  const first = Math.floor(least / step);
  return Array.from({ length: Math.max(1, Math.ceil(most / step) - first) + 1 }, (_, at) => (first + at) * step);
};

const formats = new Map(); // making one is slow
const formatOf = (options) => {
  const key = JSON.stringify([locale, options]);
  return formats.get(key) ?? formats.set(key, new Intl.DateTimeFormat(locale, options)).get(key);
};
const writeLabel = ({ day, name }, grain, isLong) => {
  if (grain === "quarter" || grain === "year") return name;
  return isolate(formatOf({ timeZone: "UTC", calendar: "gregory", month: "short", ...(grain === "month" || isLong ? { year: "numeric" } : { day: "numeric" }) }).format(new Date(day)));
};

// Returns the trend of a figure of `planFigures`.
export const drawTrend = ({ field, grain, periods, values, earlierValues }) => {
  const [now, before] = [values, earlierValues ?? []].map((each) => each.map((value) => (value === null ? null : Number(value))));
  const ticks = findTicks([...now, ...before], !isPercent(field.format) && areWhole([...now, ...before]));
  const x = (at) => at / (periods.length - 1);
  const y = (value) => (ticks.at(-1) - value) / (ticks.at(-1) - ticks[0]);
  const point = (at, value) => `${(x(at) * SIZE).toFixed(1)} ${(y(value) * SIZE).toFixed(1)}`;
  // A missing value interrupts a line. `write` gets the position of each piece's end.
  const path = (name, numbers, write) => svg("path", { class: name, d: numbers.map((value, at) => (value === null || (numbers[at - 1] ?? null) === null ? "" : write(at, `M${point(at - 1, numbers[at - 1])}L${point(at, value)}`))).join("") });
  const isOpen = (at) => !periods[at].isComplete || !periods[at - 1].isComplete;
  const lonely = now.map((value, at) => (value !== null && (now[at - 1] ?? null) === null && (now[at + 1] ?? null) === null ? `M${point(at, value)}h0` : ""));
  const drawing = svg("svg", { viewBox: `0 0 ${SIZE} ${SIZE}`, preserveAspectRatio: "none", "aria-hidden": "true" },
    ...ticks.map((tick) => svg("path", { class: tick ? "rule" : "zero", d: `M${point(0, tick)}H${SIZE}` })),
    path("area", now, (at, piece) => `${piece}L${point(at, 0)}L${point(at - 1, 0)}Z`),
    path("earlier", before, (_, piece) => piece),
    path(periods.length > 120 ? "now thin" : "now", now, (at, piece) => (isOpen(at) ? "" : piece)),
    path("now open", now, (at, piece) => (isOpen(at) ? piece : "")),
    svg("path", { class: "now lonely", d: lonely.join("") }));

  const [marker, tip] = [el("span", { class: "marker", hidden: true }), el("span", { class: "tip", hidden: true })];
  const write = writerOf(field);
  const follow = ({ clientX }) => {
    const { left, width } = area.getBoundingClientRect();
    const at = Math.max(0, Math.min(periods.length - 1, Math.round(((clientX - left) / width) * (periods.length - 1))));
    const earlier = write(earlierValues?.[at]);
    tip.replaceChildren(`${periods[at].name}${periods[at].isComplete ? "" : ` ${say("(incomplete)")}`}`, el("strong", {}, write(values[at]) || say("No data")), earlier && say("vs. {value}", { value: earlier }));
    placed(tip, { left: `${100 * x(at)}%`, translate: `${-100 * x(at)}%` });
    placed(marker, { left: `${100 * x(at)}%`, top: `${100 * y(now[at] ?? 0)}%` });
    [tip.hidden, marker.hidden] = [false, now[at] === null];
  };
  const every = Math.ceil(periods.length / LABELS_MAX);
  const isLong = Date.parse(periods.at(-1).day) - Date.parse(periods[0].day) > 366 * 86_400_000;
  const labels = [...periods.keys()].filter((at) => at % every === 0).map((at) => placed(el("span", { class: "x" }, writeLabel(periods[at], grain, isLong)), { left: `${100 * x(at)}%`, translate: x(at) > 0.9 ? "-80%" : "-50%" }));
  const scale = writeTicks(ticks, isPercent(field.format)).map((text, at) => placed(el("span", { class: "y" }, text), { top: `${100 * y(ticks[at])}%` }));
  const area = el("div", { onpointermove: follow, onpointerdown: follow, onpointerleave: () => (tip.hidden = marker.hidden = true) }, drawing, scale, labels, marker, tip);
  return placed(area, { marginLeft: `${Math.max(...scale.map(({ textContent }) => textContent.length)) + 1.5}ch` });
};
