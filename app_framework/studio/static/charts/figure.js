// Turns series into a figure of plotly.js. client/charts.py follows the same rules for notebooks.
import { isPercent, numberFormat, writerOf } from "../pivot/model/format.js";
import { shortenAll } from "../pivot/model/labels.js";
import { GAIN, LOSS, NEUTRAL, colorAt, withAlpha } from "./colors.js";
import { escapeText } from "./library.js";
import { areWhole, listTicks, writeTicks } from "./ticks.js";
import { timeAxis, toAxisDate } from "./time_axis.js";
import { say } from "../pivot/model/language.js";

const SCALE_RATIO_MAX = 5; // between the largest numbers of measures that share a panel
const MARKERS_MAX = 40;
const LABELS_MAX = 30; // bars that show their numbers
const LETTER_PX = 6.6;
const [PANEL_PX, GAP_PX, BAR_PX] = [48, 26, 22];
const [GRID, EDGE] = [withAlpha(NEUTRAL, 0.22), withAlpha(NEUTRAL, 0.7)];

export class UndrawableError extends Error {}

const baseLayout = (width, height) => ({
  width,
  height,
  font: { family: 'system-ui, -apple-system, "Segoe UI", Roboto, sans-serif', size: 12, color: "#55647a" },
  paper_bgcolor: "rgba(0,0,0,0)",
  plot_bgcolor: "rgba(0,0,0,0)",
  margin: { l: 8, r: 16, t: 10, b: 8, pad: 4 },
  showlegend: false,
  dragmode: false,
  hovermode: "closest",
  hoverlabel: { bgcolor: "#17212e", bordercolor: "#66768a", font: { color: "#fff", size: 12 }, align: "left" },
});

const isEarlier = ({ field, base }) => field !== base;
const largest = ({ values }) => values.reduce((most, value) => Math.max(most, Math.abs(value)), 0);
const unitOf = ({ format }) => ["before", "after"].map((side) => numberFormat(format ?? "")?.[side] ?? "");
const titleOf = (text) => ({ text: escapeText(text), standoff: 8, font: { size: 12 } });

// What a click on each point of a series selects.
const selectionsOf = ({ names, membersOf }, series) => names.map((_, at) => JSON.stringify(membersOf(series, at)));
const withSelections = (chart, series) => (chart.membersOf ? { customdata: selectionsOf(chart, series) } : {});

const countTicks = (pixels, least = 4) => Math.max(least, Math.floor(pixels / 110));
const VALUE_AXIS = { type: "linear", gridcolor: GRID, zerolinecolor: EDGE, automargin: true, fixedrange: true };

// Returns about `count` ticks for an axis that reaches all `values`.
const ticksOf = (field, values, count) => {
  const isShare = isPercent(field.format);
  // Ticks are not divided as by the format #,##0,"k", so they cannot have its unit.
  const [before, after] = isShare || numberFormat(field.format ?? "")?.thousands ? ["", ""] : unitOf(field);
  const prefix = values.some((value) => value < 0) ? "" : before; // not "$-5"
  const tickvals = listTicks(values, count, !isShare && areWhole(values));
  return { tickvals, ticktext: writeTicks(tickvals, isShare).map((text) => escapeText(prefix + text + after)) };
};
const valueAxis = (field, values, count) => ({ ...VALUE_AXIS, ...ticksOf(field, values, count) });

// Only plotly.js knows the counts of its bins. An axis that reaches more than half of its ticks has no fractions.
const countAxis = (nticks) => ({ ...VALUE_AXIS, nticks, tickformat: ",d", autorangeoptions: { include: Math.floor(nticks / 2) + 1 } });

// Returns the ends of the stacks of a panel, above and below zero.
const listStackEnds = (panel) => [panel.filter(isEarlier), panel.filter((each) => !isEarlier(each))].flatMap((stacked) => [Math.min, Math.max].flatMap((choose) => (
  panel[0].values.map((_, at) => stacked.reduce((sum, { values }) => sum + choose(0, values[at] ?? 0), 0)))));

// Returns labels of at most some letters. plotly.js would merge equal ones, so invisible spaces tell them apart. It
// would also lose a label such as `constructor`, which it finds in every object.
const labelsOf = (names, letters) => {
  const seen = new Map();
  return shortenAll(names, letters).map((text) => {
    seen.set(text, (seen.get(text) ?? (text in {} ? 0 : -1)) + 1);
    return escapeText(text) + "\u200b".repeat(seen.get(text));
  });
};
const categoryAxis = (labels) => ({ type: "category", categoryorder: "array", categoryarray: labels, range: [-0.5, labels.length - 0.5], showgrid: false, automargin: true, fixedrange: true });

// Breaks a label into lines, or returns null if it does not fit into three.
const wrap = (label, letters) => {
  const lines = [""];
  for (const word of label.split(" ")) lines.push(lines.at(-1).length + word.length < letters || !lines.at(-1) ? `${lines.pop()} ${word}`.trim() : word);
  return lines.length <= 3 && lines.every(({ length }) => length <= letters) ? lines.join("<br>") : null;
};

// Returns the places of the points and the axis on which they are.
const pointAxis = ({ names, dates, numbers }, width) => {
  const line = { showgrid: false, automargin: true, zeroline: false, ticks: "outside", ticklen: 4, tickcolor: EDGE, tickangle: 0 };
  if (dates) return [dates.map(toAxisDate), { ...line, ...timeAxis(dates, Math.max(3, Math.floor(width / 80))) }];
  if (numbers) return [numbers, { ...line, type: "linear", tickformat: "~f", ...(numbers.at(-1) - numbers[0] < 8 ? { tickvals: numbers } : {}) }];
  const letters = Math.floor((width - 70) / names.length / LETTER_PX) - 1;
  const wrapped = labelsOf(names, 60).map((label) => wrap(label, letters));
  const labels = wrapped.includes(null) ? labelsOf(names, 20) : wrapped;
  return [labels, { ...categoryAxis(labels), ...(labels === wrapped ? { tickangle: 0 } : { tickangle: letters < 3 ? -90 : -40 }) }];
};

// Measures share a panel if they have one unit and a similar size, and if colours are not needed for members.
const splitIntoPanels = (kind, { series, levels }) => {
  const panels = [];
  for (const each of series) {
    const isAlike = (other) => unitOf(other.field).join() === unitOf(each.field).join() && Math.max(largest(other), largest(each)) <= SCALE_RATIO_MAX * Math.min(largest(other), largest(each));
    const panel = panels.find((found) => found.some(({ base }) => base.name === each.base.name) || (!levels.length && kind !== "histogram" && !isEarlier(each) && found.filter((other) => !isEarlier(other)).every(isAlike)));
    if (panel) panel.push(each);
    else panels.push([each]);
  }
  return panels;
};

const hoverTexts = ({ names, levels }, { name, field, exact, incomplete }) => {
  const write = writerOf(field);
  return exact.map((value, at) => (value === null ? "" : [names[at] + (incomplete[at] ? ` ${say("(incomplete)")}` : ""), levels.length ? name : "", `${field.caption}: ${write(value)}`].filter(Boolean).map(escapeText).join("<br>")));
};

const lineTrace = (kind, series, isStacked) => {
  const { values, color } = series;
  if (isEarlier(series)) return { type: "scatter", mode: values.length > 1 ? "lines" : "markers", line: { color, width: 1.5, dash: "dot" }, opacity: 0.7 };
  const isAlone = (value, at) => value !== null && (values[at - 1] ?? null) === null && (values[at + 1] ?? null) === null;
  const mode = (values.length <= MARKERS_MAX || values.some(isAlone)) && !isStacked ? "lines+markers" : "lines";
  const area = isStacked ? { stackgroup: "all", fillcolor: withAlpha(color, 0.55) } : { fill: "tozeroy", fillcolor: withAlpha(color, 0.18) };
  return { type: "scatter", mode, line: { color, width: values.length > 200 ? 1.5 : 2 }, marker: { color, size: values.length > MARKERS_MAX ? 4 : 6 }, cliponaxis: false, ...(kind === "area" ? area : {}) };
};

// A line leads to an incomplete period with dashes, and ends in a ring. A stack cannot be split, so it only gets the rings.
const splitIncomplete = (trace, series) => {
  const { incomplete, values, color } = series;
  if (trace.type !== "scatter" || !incomplete.includes(true) || isEarlier(series)) return [trace];
  const marker = { color, symbol: "circle-open", opacity: 1, size: incomplete.map((each) => (each ? 8 : 0)), line: { width: 1.5 } };
  if (trace.stackgroup) return [{ ...trace, mode: "lines+markers", marker }];
  const keep = (isKept) => values.map((value, at) => (isKept(at) ? value : null));
  const dashed = { ...trace, y: keep((at) => incomplete[at - 1] || incomplete[at] || incomplete[at + 1]), mode: "lines+markers", fill: "none", marker, line: { color, width: 1.5, dash: "4px,4px" }, opacity: 0.7 };
  return [{ ...trace, y: keep((at) => !incomplete[at]) }, dashed];
};

// plotly.js would fill an area across its gaps, so the area gets an outline of its own that drops to zero there.
const splitArea = (trace) => {
  const { x, y, yaxis, fill, fillcolor } = trace;
  if (fill !== "tozeroy" || !y.includes(null)) return [trace];
  const edge = (at, beside) => (y[beside] === null ? [[x[at], 0]] : []);
  const outline = y.flatMap((value, at) => (value === null ? [] : [...edge(at, at - 1), [x[at], value], ...edge(at, at + 1)]));
  return [{ type: "scatter", mode: "none", hoverinfo: "skip", x: outline.map(([place]) => place), y: outline.map(([, value]) => value), yaxis, fill, fillcolor }, { ...trace, fill: "none" }];
};

const barTrace = (series, panel, isStacked, room) => {
  const { values, exact, field, color, path } = series;
  const texts = !isStacked && values.length * panel.length <= LABELS_MAX ? exact.map(writerOf(field)) : [];
  const fits = texts.length && texts.every(({ length }) => (length + (panel.length > 1 ? 1 : 0)) * LETTER_PX <= room);
  const isLoss = (value) => (field.isChange && field.better === "lower" ? value > 0 : value < 0);
  const colors = panel.length === 1 && !path.length && values.some(isLoss) ? values.map((value) => (isLoss(value) ? LOSS : color)) : color;
  const hatched = series.incomplete.includes(true) ? { pattern: { shape: series.incomplete.map((each) => (each ? "/" : "")), solidity: 0.45, size: 7 } } : {};
  return { type: "bar", marker: { color: colors, ...hatched, opacity: isEarlier(series) ? 0.35 : 1 }, ...(fits ? { text: texts.map(escapeText), textposition: "outside", textfont: { size: 11 }, constraintext: "none", cliponaxis: false } : {}) };
};

// The numbers at the ends of bars need a share of the axis.
const rangeWithLabels = (values, share) => {
  const [least, most] = [Math.min(0, ...values), Math.max(0, ...values)];
  const room = (most - least || 1) * share;
  return [least < 0 ? least - room : 0, most > 0 || least === 0 ? most + room : 0];
};

// Lines, areas, bars and histograms: a panel for each scale, below or beside each other.
const drawPanels = (kind, chart, width, least) => {
  const panels = splitIntoPanels(kind, chart);
  const isHorizontal = kind === "horizontal";
  const isShared = !chart.levels.length && panels.some((panel) => panel.some(({ base }) => base.name !== panel[0].base.name));
  const series = panels.flat().filter((each) => !isEarlier(each));
  const earlier = panels.flat().filter(isEarlier);
  if (!chart.levels.length) for (const each of panels.flat()) each.color = isShared ? colorAt(Math.max(0, series.findIndex(({ base }) => base.name === each.base.name))) : GAIN;
  const isStacked = (panel) => chart.levels.length > 0 && panel[0].addsUp && (kind === "stacked" || (kind === "area" && !earlier.length && panel.every(({ values }) => values.every((value) => value >= 0))));
  const notes = kind === "stacked" && chart.levels.length ? panels.filter((panel) => !isStacked(panel)).map(([{ field }]) => say("{field} does not add up, so it is not stacked.", { field: field.caption })) : [];
  if (earlier.length) notes.push(say(`${/line|area/.test(kind) ? "Dotted lines" : "Pale bars"} show the ${earlier[0].field.english}.`));
  const hasTitles = panels.length > 1;
  const widest = Math.max(...panels.map(({ length }) => length));
  const height = Math.max(least, isHorizontal ? chart.names.length * Math.max(BAR_PX, widest * 9) + 60 : panels.length * (PANEL_PX + GAP_PX) + 40);
  const layout = { ...baseLayout(width, height), barmode: kind === "stacked" ? "relative" : kind === "histogram" ? "overlay" : "group", bargap: kind === "histogram" ? 0.04 : 0.28, annotations: [] };
  layout.margin.t = hasTitles ? 24 : 16;
  const labels = isHorizontal && labelsOf(chart.names, Math.floor(Math.min(36, (width * 0.36) / LETTER_PX)));
  const [places, along] = isHorizontal ? [labels, { ...categoryAxis(labels), range: [labels.length - 0.5, -0.5], dtick: 1 }] : kind === "histogram" ? [] : pointAxis(chart, width);
  const [point, value] = isHorizontal ? ["y", "x"] : ["x", "y"];
  const gap = isHorizontal ? 0.06 : (kind === "histogram" ? 2 * GAP_PX : GAP_PX + 6) / (height - 60);
  const size = (1 - gap * (panels.length - 1)) / panels.length;

  const captions = panels.map((panel) => [...new Set(panel.map(({ base }) => base.caption))].join(", "));
  const data = panels.flatMap((panel, at) => {
    const id = at ? at + 1 : "";
    const start = (isHorizontal ? at : panels.length - 1 - at) * (size + gap);
    const domain = [start, Math.min(1, start + size)];
    const caption = captions[at];
    const letters = Math.max(4, Math.floor((isHorizontal ? size * (width - Math.max(...labels.map(({ length }) => length)) * LETTER_PX) : width - 60) / (1.15 * LETTER_PX)));
    if (hasTitles) layout.annotations.push({ text: escapeText(shortenAll(captions, letters)[at]), xref: "paper", yref: "paper", x: isHorizontal ? start : 0, y: isHorizontal ? 1 : domain[1], xanchor: "left", yanchor: "bottom", yshift: 4, showarrow: false, font: { weight: 600 } });
    const all = panel.flatMap(({ values }) => values);
    const nticks = isHorizontal ? countTicks(size * width, 2) : Math.max(4, Math.floor((size * height) / 45));
    if (kind === "histogram") {
      layout[`xaxis${id}`] = { ...valueAxis(panel[0].field, all, countTicks(width)), anchor: `y${id}`, showgrid: false, zeroline: false, ...(hasTitles ? {} : { title: titleOf(caption) }) };
      layout[`yaxis${id}`] = { ...countAxis(nticks), anchor: `x${id}`, domain, title: titleOf(say("Count")) };
      return panel.map(({ name, values, color }) => ({ type: "histogram", name: escapeText(name), x: values.filter((each) => each !== null), xaxis: `x${id}`, yaxis: `y${id}`, marker: { color }, opacity: panel.length > 1 ? 0.6 : 1, hovertemplate: `%{x}<br>${escapeText(say("Count"))}: %{y}<extra></extra>` }));
    }
    const room = isHorizontal ? (size * width) / 5 : (0.8 * (width - 70)) / chart.names.length / panel.length;
    const traces = panel.map((each, index) => ({
      ...(kind === "line" || kind === "area" ? lineTrace(kind, each, isStacked(panel)) : { ...barTrace(each, panel, isStacked(panel), room), offsetgroup: isStacked(panel) ? (isEarlier(each) ? "earlier" : "all") : String(index), alignmentgroup: String(at) }),
      ...(isHorizontal ? { orientation: "h" } : {}),
      name: escapeText(each.name), [point]: places, [value]: each.values, [`${value}axis`]: `${value}${id}`, hovertext: hoverTexts(chart, each), hoverinfo: "text", ...withSelections(chart, each),
    }));
    const reached = isStacked(panel) ? listStackEnds(panel) : kind === "line" ? all : [0, ...all];
    layout[`${value}axis${id}`] = { ...valueAxis(panel[0].field, reached, nticks), anchor: point, domain, ...(traces.some(({ text }) => text) ? { range: rangeWithLabels(all, isHorizontal ? 0.3 : 20 / (size * height)) } : {}) };
    return traces.flatMap((trace, index) => splitIncomplete(trace, panel[index])).flatMap(splitArea);
  });
  if (along) layout[`${point}axis`] = { ...along, anchor: isHorizontal || !hasTitles ? value : `y${panels.length}`, ...(chart.numbers ? { title: titleOf(chart.axis) } : {}) };
  // Panels that need scrolling have their axis at the top, where it is in view.
  if (along && !isHorizontal && hasTitles && height > least) Object.assign(layout.xaxis, { anchor: "y", side: "top", ticks: "outside", ticklen: 22, tickcolor: "rgba(0,0,0,0)" });
  if (chart.dates) layout.dragmode = "zoom";
  if (kind === "line" || kind === "area") layout.hoverdistance = 60;
  return { data, layout, notes, panels: isHorizontal ? 1 : panels.length, legend: chart.levels.length || isShared ? series : [] };
};

// The first value runs across and the second one up. With one value, its first two columns do.
const drawPoints = (chart, width, height) => {
  const { series } = chart;
  const second = series.filter(({ field }) => field.name !== series[0].field.name);
  const pairs = second.length ? second.map((up) => [series.find(({ name, field }) => (name === up.name || !up.path.length) && field.name !== up.field.name), up]).filter(([across]) => across) : [series];
  if (!pairs[0]?.[1]) throw new UndrawableError(say("A scatter plot needs two values, one for each axis."));
  const isByMember = second.length > 0 && chart.levels.length > 0;
  const captionOf = ({ name, field }) => (second.length ? field.caption : `${field.caption}: ${name}`);
  const data = pairs.map(([across, up]) => {
    const lines = [across, up].map((each) => each.exact.map(writerOf(each.field)).map((text) => `${captionOf(each)}: ${text}`));
    const hovertext = chart.names.map((name, at) => [name, isByMember ? up.name : "", lines[0][at], lines[1][at]].filter(Boolean).map(escapeText).join("<br>"));
    return { type: "scatter", mode: "markers", name: escapeText(up.name), x: across.values, y: up.values, marker: { color: isByMember ? up.color : GAIN, size: chart.names.length > 300 ? 5 : 9, opacity: 0.75 }, hovertext, hoverinfo: "text", ...withSelections(chart, isByMember ? up : { path: [] }) };
  });
  const [xaxis, yaxis] = pairs[0].slice(0, 2).map((each, at) => ({ ...valueAxis(each.field, each.values, countTicks(at ? 2 * height : width)), title: titleOf(captionOf(each)) }));
  const notes = !second.length && series.length > 2 ? [say("Showing the first 2 of {total} columns.", { total: series.length })] : [];
  return { data, layout: { ...baseLayout(width, Math.max(220, height)), xaxis, yaxis }, notes, legend: isByMember ? pairs.map(([, up]) => up) : [] };
};

// Zero has the palest colour. Losses are red and gains are blue, equally dark at the same distance from zero.
const drawHeat = (chart, width, least) => {
  const { names, series } = chart;
  const most = Math.max(...series.map(largest)) || 1;
  const hasLosses = series.some(({ values }) => values.some((value) => value < 0));
  const colorscale = hasLosses ? [[0, withAlpha(LOSS, 0.85)], [0.5, withAlpha(LOSS, 0.04)], [0.5, withAlpha(GAIN, 0.04)], [1, withAlpha(GAIN, 0.85)]] : [[0, withAlpha(GAIN, 0.06)], [1, withAlpha(GAIN, 0.85)]];
  const y = labelsOf(names, Math.floor(Math.min(30, (width * 0.28) / LETTER_PX)));
  const room = width - 90 - Math.max(...y.map(({ length }) => length)) * LETTER_PX;
  const [x, xaxis] = pointAxis({ names: series.map(({ name }) => name) }, room + 70);
  const byRow = (columns) => names.map((_, at) => columns.map((column) => column[at]));
  const isSmall = names.length <= 60 && series.length <= 30;
  const texts = isSmall ? byRow(series.map(({ exact, field }) => exact.map(writerOf(field)))) : [];
  const fits = isSmall && texts.flat().every(({ length }) => length * LETTER_PX + 4 <= room / series.length);
  const ticks = ticksOf(series[0].field, [...series.flatMap(({ values }) => values), ...(hasLosses ? [-most, most] : [])], 6);
  const height = Math.max(least, Math.min(names.length, 60) * BAR_PX + 60);
  const trace = {
    type: "heatmap", x, y, z: byRow(series.map(({ values }) => values)), colorscale, ...(hasLosses ? { zmin: -most, zmax: most } : {}), xgap: isSmall ? 2 : 0, ygap: isSmall ? 2 : 0,
    colorbar: { thickness: 10, outlinewidth: 0, lenmode: "pixels", len: Math.min(240, height - 50), y: 1, yanchor: "top", ...ticks },
    ...(chart.membersOf ? { customdata: byRow(series.map((each) => selectionsOf(chart, each))) } : {}),
    hovertext: byRow(series.map((each) => hoverTexts(chart, each))), hoverinfo: "text", hoverongaps: false,
    ...(fits ? { text: texts.map((row) => row.map(escapeText)), texttemplate: "%{text}", textfont: { size: 11, color: "#17212e" } } : {}),
  };
  return { data: [trace], layout: { ...baseLayout(width, height), xaxis: { ...xaxis, side: "top", ticks: "" }, yaxis: { ...categoryAxis(y), range: [y.length - 0.5, -0.5], ticks: "" } }, notes: [], legend: [] };
};

// Returns {data, layout, notes, legend} for what `readSeries` has read. Series of members have their `color` already. The figure is
// higher than asked if its bars or panels need the room.
export const buildFigure = (kind, chart, width, height) => {
  if (!chart.series.length) throw new UndrawableError(say("There are no numbers to draw."));
  if (kind === "histogram" && chart.names.length < 2) throw new UndrawableError(say("A histogram shows how a value is distributed over the rows. Add a field to Rows."));
  const figure = kind === "scatter" ? drawPoints(chart, width, height) : kind === "heat" ? drawHeat(chart, width, height) : drawPanels(kind, chart, width, height);
  const legend = [...new Map(figure.legend.map(({ name, color }) => [`${name} ${color}`, { name, color }])).values()];
  return { ...figure, legend, notes: [...chart.notes, ...figure.notes] };
};
