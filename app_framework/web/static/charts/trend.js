// The small chart below a key figure. Incomplete periods are dotted, and the period that it is compared with is grey.
import { writerOf } from "../pivot/model/format.js";
import { GAIN, NEUTRAL, withAlpha } from "./colors.js";
import { baseLayout, valueAxis } from "./figure.js";
import { escapeText } from "./library.js";
import { timeAxis } from "./time_axis.js";

const toNumber = (value) => (value === null ? null : Number(value));

export const buildTrend = ({ field, periods, values, earlierValues }, width, height) => {
  const write = writerOf(field);
  const [x, y] = [periods.map(({ day }) => day), values.map(toNumber)];
  const isOpen = (at) => periods[at]?.isComplete === false;
  const hovertext = periods.map(({ name }, at) => [`${name}${isOpen(at) ? " (incomplete)" : ""}`, write(values[at]), earlierValues?.[at] && `Earlier: ${write(earlierValues[at])}`].filter(Boolean).map(escapeText).join("<br>"));
  const line = (points, style) => ({ type: "scatter", mode: "lines", x, y: points, hoverinfo: "skip", line: { color: GAIN, width: periods.length > 120 ? 1.25 : 2, ...style } });
  const isAlone = (at) => y[at] !== null && (y[at - 1] ?? null) === null && (y[at + 1] ?? null) === null;
  const data = [
    { ...line(y, { width: 0 }), mode: "lines+markers", marker: { color: GAIN, size: y.map((_, at) => (isAlone(at) ? 5 : 0)), opacity: 1, line: { width: 0 } }, fill: "tozeroy", fillcolor: withAlpha(GAIN, 0.13), hoverinfo: "text", hovertext },
    line(y.map((value, at) => (isOpen(at) ? null : value))),
  ];
  if (!y.some((_, at) => isAlone(at))) data[0].mode = "lines";
  for (const at of periods.keys()) {
    if (at && (isOpen(at) || isOpen(at - 1))) data.push({ ...line(y.slice(at - 1, at + 1), { dash: "dot" }), x: x.slice(at - 1, at + 1) });
  }
  if (earlierValues) data.unshift(line(earlierValues.map(toNumber), { color: NEUTRAL, width: 1.25 }));
  const layout = baseLayout(width, height);
  // Fixed margins spare plotly.js a second pass.
  const xaxis = { ...timeAxis(x.map(Date.parse), Math.max(3, Math.floor(width / 64))), showgrid: false, fixedrange: true, tickangle: 0, range: [x[0], x.at(-1)] };
  const yaxis = { ...valueAxis(field, y), automargin: false, nticks: 4, rangemode: "tozero", ...(field.format?.includes("%") || !y.some((value) => Math.abs(value) >= 1000) ? {} : { tickformat: "~s" }) };
  return { data, layout: { ...layout, font: { ...layout.font, size: 11 }, margin: { l: 48, r: 16, t: 8, b: 38, pad: 6 }, hovermode: "x", xaxis, yaxis } };
};
