// Charts of the shown answer, as SVG. They show its detail cells and never a total, and nothing is stacked, because
// means and distinct counts cannot be added up.
import { el } from "./dom.js";
import { describeFilter } from "./model/filter.js";
import { NOT_AVAILABLE, isNumeric, writerOf } from "./model/format.js";
import { CHARTS } from "./model/layout.js";

const [SERIES_MAX, ROWS_MAX, HEAT_ROWS_MAX] = [12, 400, 60];
const [HEIGHT, SIDE, LINE] = [240, 64, 18]; // the least height, the room for the numbers of an axis, and the height of a line
const LETTER = 6.6; // the width of a letter, where a guess will do
const NAMES = [12, 26]; // the least and the most letters of a name below the chart

const pen = document.createElement("canvas").getContext("2d");
pen.font = "11px system-ui, sans-serif"; // that of the names in a chart
const widthOf = (text) => pen.measureText(text).width;

const svg = (tag, attributes = {}, ...children) => {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children.flat().filter(Boolean));
  return made;
};

// Round numbers that cover some values: [least, most, step].
const rounds = (values, fromZero) => {
  let [least, most] = [Math.min(...values), Math.max(...values)];
  if (fromZero) [least, most] = [Math.min(0, least), Math.max(0, most)];
  if (least === most) [least, most] = least === 0 ? [0, 1] : [Math.min(0, least), Math.max(0, least)];
  const rough = (most - least) / 5;
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = [1, 2, 5, 10].find((each) => each * power >= rough) * power;
  return [Math.floor(least / step) * step, Math.ceil(most / step) * step, step];
};

class Axis {
  constructor(values, fromZero = true) {
    const found = values.filter((value) => value !== null);
    [this.least, this.most, this.step] = rounds(found.length ? found : [0], fromZero);
  }

  place(from, to) {
    Object.assign(this, { from, to });
    return this;
  }

  at(value) {
    return this.from + ((value - this.least) / (this.most - this.least)) * (this.to - this.from);
  }

  get ticks() {
    return Array.from({ length: Math.round((this.most - this.least) / this.step) + 1 }, (_, at) => Number((this.least + at * this.step).toPrecision(12)));
  }
}

// Gives axes the same number of steps above and below zero, so that they share one zero line.
const align = (axes) => {
  const [below, above] = [Math.max(...axes.map(({ least, step }) => -least / step)), Math.max(...axes.map(({ most, step }) => most / step))];
  for (const axis of axes) [axis.least, axis.most] = [-below * axis.step, above * axis.step];
};

// The detail cells of a table: {names, series: [{name, field, values}], notes}. Long numbers are rounded to draw them.
const dataOf = ({ rows, columns, grid, layout, fields, numeric }, rowsMax) => {
  const depth = layout.rows.length;
  const details = rows.filter(({ row, isMore }) => !isMore && row.depth === depth);
  const shown = columns.filter(({ member, measure }) => member.depth === layout.columns.length && numeric[measure]);
  const write = (names) => (path) => path.map((member, at) => writerOf(fields.get(names[at]))(member)).join(" \u203a ");
  const [rowName, columnName] = [write(layout.rows), write(layout.columns)];
  const caption = (measure) => fields.get(layout.values[measure]).caption;
  const notes = [];
  if (details.length > rowsMax) notes.push(`the first ${rowsMax} of ${details.length.toLocaleString()} rows`);
  if (shown.length > SERIES_MAX) notes.push(`the first ${SERIES_MAX} of ${shown.length.toLocaleString()} columns`);
  const kept = details.slice(0, rowsMax);
  const series = shown.slice(0, SERIES_MAX).map((column) => {
    const name = [columnName(column.member.path), layout.values.length > 1 || !layout.columns.length ? caption(column.measure) : ""].filter(Boolean).join(" \u00b7 ");
    const values = kept.map(({ row }) => {
      const value = grid.value(row, column);
      return value === undefined || value === null ? null : Number(value);
    });
    return { name, field: fields.get(layout.values[column.measure]), values };
  });
  const levels = layout.rows.map((name) => fields.get(name));
  const isOrdered = levels.length > 0 && levels.every(({ type }) => isNumeric(type) || /^(date|time)/.test(type));
  return { names: kept.map(({ row }) => rowName(row.path) || "All"), category: levels.map(({ caption: name }) => name).join(" \u203a "), isOrdered, series, notes };
};

const short = (text, letters) => (text.length > letters ? `${text.slice(0, Math.max(1, letters - 1))}\u2026` : text);

const label = (x, y, text, attributes = {}) => svg("text", { x, y, ...attributes }, text);

// The names of the vertical axes above them, as [parts, height]. The second one has a line of its own if both are long.
const BOLD = 7.2; // the width of a bold letter
const headings = (names, top, room) => {
  const isLong = names.join("").length * BOLD > room - 40;
  const place = (at) => [at ? room - 8 : 12, top + 12 + (isLong ? at * LINE : 0)];
  const parts = names.map((name, at) => label(...place(at), short(name, Math.floor((room - 20) / BOLD)), { "text-anchor": at ? "end" : "start", class: "axis" }));
  return [parts, isLong ? names.length * LINE : LINE];
};

// The lines of a name, null if it does not fit into a width.
const LINES_MAX = 3;
const linesOf = (name, letters) => {
  const lines = [""];
  for (const word of name.split(" ")) {
    if (!lines.at(-1) || lines.at(-1).length + word.length < letters) lines.push(`${lines.pop()} ${word}`.trim());
    else lines.push(word);
  }
  return lines.length <= LINES_MAX && lines.every(({ length }) => length <= letters) ? lines : null;
};

const scaleOf = (axis, x, isRight, write, end) => axis.ticks.flatMap((tick) => [
  !isRight && svg("line", { class: tick === 0 ? "line zero" : "line", x1: x + 8, x2: end, y1: axis.at(tick), y2: axis.at(tick) }),
  label(x, axis.at(tick) + 4, write(tick), { "text-anchor": isRight ? "start" : "end" }),
]);

const plain = (value) => (Math.abs(value) >= 1e4 ? new Intl.NumberFormat(undefined, { notation: "compact", maximumFractionDigits: 2 }).format(value) : value.toLocaleString());
const tickWriter = ({ format }) => (format?.includes("%") ? (value) => `${Number((value * 100).toPrecision(6)).toLocaleString()}%` : plain);
const unitOf = ({ field }) => field.format ?? field.type;
const captions = (series) => [...new Set(series.map(({ field }) => field.caption))].join(", ");

// Each of these functions draws below `top`, in a width and a height that they may exceed: {parts, width, height}.

const drawSeries = (kind, { names, category, isOrdered, series }, head, room, height) => {
  const units = [...new Set(series.map(unitOf))];
  const of = units.map((unit) => series.filter((each) => unitOf(each) === unit));
  const axes = of.map((each) => new Axis(each.flatMap(({ values }) => values), kind !== "line" || units.length > 1));
  if (axes.length > 1) align(axes);
  const [parts, high] = headings(of.map(captions), head, room);
  const top = head + high;
  const sides = [SIDE, axes.length > 1 ? SIDE : 12];
  // Every name has its place: in up to three lines, or upright. Numbers and dates tell those between them.
  const own = (room - sides[0] - sides[1]) / names.length;
  const lines = names.map((name) => linesOf(name, Math.floor((own - 6) / LETTER)));
  const isUpright = lines.includes(null);
  const letters = Math.max(NAMES[0], Math.min(NAMES[1], Math.floor((height - top - 150) / LETTER)));
  const band = Math.max(own, isUpright && !isOrdered ? 14 : 0);
  const upright = names.map((name) => {
    const found = linesOf(name, letters);
    return found && found.length * 13 < band ? found : [short(name, letters)];
  });
  const longest = Math.max(...upright.flat().map(widthOf));
  const every = isOrdered ? Math.max(1, Math.ceil(14 / band)) : 1;
  const bottom = (isUpright ? longest + 4 : 13 * Math.max(...lines.map(({ length }) => length))) + 14 + LINE;
  const end = sides[0] + band * names.length;
  const foot = Math.max(height - bottom, top + 120);
  for (const axis of axes) axis.place(foot, top + 10);
  const x = (at) => sides[0] + band * (at + 0.5);
  parts.push(axes.map((axis, at) => scaleOf(axis, at ? end + 8 : sides[0] - 8, at === 1, tickWriter(of[at][0].field), end)));
  parts.push(names.map((name, at) => {
    if (at % every) return false;
    if (!isUpright) return lines[at].map((line, place) => label(x(at), foot + 18 + 13 * place, line, { "text-anchor": "middle" }));
    return upright[at].map((line, place, { length }) => {
      const [left, up] = [x(at) + 4 + 13 * (place - (length - 1) / 2), foot + 10];
      return svg("text", { x: left, y: up, transform: `rotate(-90 ${left} ${up})`, "text-anchor": "end" }, line, svg("title", {}, name));
    });
  }));
  parts.push(label((sides[0] + end) / 2, foot + bottom - 6, category, { "text-anchor": "middle", class: "axis" }));
  series.forEach((each, index) => {
    const [axis, write, color] = [axes[units.indexOf(unitOf(each))], writerOf(each.field), `color-${index}`];
    const text = (at) => svg("title", {}, `${names[at]}\n${each.name}: ${write(each.values[at])}`);
    const zero = axis.at(Math.max(axis.least, Math.min(axis.most, 0)));
    if (kind === "bar") {
      const wide = (band * 0.8) / series.length;
      parts.push(each.values.map((value, at) => value !== null && svg("rect", { class: color, x: x(at) - band * 0.4 + wide * index, width: Math.max(0.5, wide - (wide > 4 ? 1 : 0)), y: Math.min(zero, axis.at(value)), height: Math.max(0.5, Math.abs(axis.at(value) - zero)) }, text(at))));
      return;
    }
    // A missing value interrupts the line.
    const runs = [[]];
    each.values.forEach((value, at) => (value === null ? runs.push([]) : runs.at(-1).push([x(at), axis.at(value)])));
    for (const run of runs.filter(({ length }) => length)) {
      const path = run.map(([left, up]) => `${left.toFixed(1)},${up.toFixed(1)}`).join(" L");
      if (kind === "area") parts.push(svg("path", { class: `${color} area`, d: `M${run[0][0].toFixed(1)},${zero} L${path} L${run.at(-1)[0].toFixed(1)},${zero} Z` }));
      parts.push(svg("path", { class: `${color} stroke`, d: `M${path}` }));
    }
    parts.push(each.values.map((value, at) => value !== null && svg("circle", { class: color, cx: x(at), cy: axis.at(value), r: names.length > 80 ? 1.5 : 3 }, text(at))));
  });
  return { parts, width: end + sides[1], height: foot + bottom };
};

const drawPoints = ({ names, series }, head, room, height) => {
  const [across, up] = series;
  const [parts, high] = headings([up.name], head, room);
  const top = head + high;
  const foot = Math.max(height - 2 * LINE - 6, top + 120);
  const horizontal = new Axis(across.values, false).place(SIDE, room - 24);
  const vertical = new Axis(up.values, false).place(foot, top + 10);
  const [writeAcross, writeUp] = [writerOf(across.field), writerOf(up.field)];
  parts.push(scaleOf(vertical, SIDE - 8, false, tickWriter(up.field), room - 24));
  parts.push(horizontal.ticks.map((tick) => label(horizontal.at(tick), foot + 18, tickWriter(across.field)(tick), { "text-anchor": "middle" })));
  parts.push(label(room / 2, foot + 2 * LINE, across.name, { "text-anchor": "middle", class: "axis" }));
  parts.push(names.map((name, at) => across.values[at] !== null && up.values[at] !== null && svg("circle", { class: "color-0 point", cx: horizontal.at(across.values[at]), cy: vertical.at(up.values[at]), r: 5 }, svg("title", {}, `${name}\n${across.name}: ${writeAcross(across.values[at])}\n${up.name}: ${writeUp(up.values[at])}`))));
  return { parts, width: room, height: foot + 2 * LINE + 6 };
};

const drawHeat = ({ names, series }, top, room) => {
  const write = writerOf(series[0].field);
  const found = series.flatMap(({ values }) => values).filter((value) => value !== null);
  const [least, most] = [Math.min(...found), Math.max(...found)];
  const left = Math.min(220, Math.max(...names.map(({ length }) => length)) * LETTER + 16);
  const [wide, high] = [(room - left - 8) / series.length, 22];
  const parts = series.map(({ name }, column) => svg("text", { x: left + wide * (column + 0.5), y: top + 14, "text-anchor": "middle" }, short(name, Math.floor(wide / LETTER)), svg("title", {}, name)));
  names.forEach((name, row) => {
    parts.push(svg("text", { x: left - 8, y: top + 22 + high * row + 15, "text-anchor": "end" }, short(name, Math.floor(left / LETTER) - 1), svg("title", {}, name)));
    series.forEach(({ values, name: column }, at) => {
      if (values[row] === null) return;
      const part = most === least ? 1 : (values[row] - least) / (most - least);
      parts.push(svg("rect", { class: "heat", x: left + wide * at, y: top + 22 + high * row, width: Math.max(1, wide - 1), height: high - 1, "fill-opacity": (0.08 + 0.92 * part).toFixed(3) }, svg("title", {}, `${name}\n${column}: ${write(values[row])}`)));
    });
  });
  return { parts, width: room, height: top + 26 + high * names.length };
};

// The title, what the numbers are filtered by, and the colours, line by line: [parts, height].
const headOf = (title, about, legend, width) => {
  const letters = Math.floor(width / 9);
  const lines = linesOf(title, letters) ?? [short(title, letters)];
  const parts = lines.map((line, at) => label(12, 20 + at * LINE, line, { class: "title" }));
  let [x, y] = [12, 2 + lines.length * LINE];
  if (about) parts.push(label(12, (y += LINE), short(about, Math.floor(width / LETTER))));
  if (legend.length) y += LINE + 2;
  for (const [at, name] of legend.entries()) {
    const text = short(name || NOT_AVAILABLE, 40);
    if (x > 12 && x + widthOf(text) + 15 > width) [x, y] = [12, y + LINE];
    parts.push(svg("rect", { class: `color-${at} key`, x, y: y - 9, width: 10, height: 10 }), label(x + 15, y, text));
    x += widthOf(text) + 31;
  }
  return [parts, y + 8];
};

// Keeps the series that one chart of a kind can show, and notes which it leaves out.
const choose = (kind, { series, notes }) => {
  const units = [...new Set(series.map(unitOf))];
  const kept = kind === "heat" ? series.filter(({ field }) => field === series[0].field) : kind === "scatter" ? series.slice(0, 2) : series.filter((each) => units.indexOf(unitOf(each)) < 2);
  if (kept.length < series.length) notes.push(`not ${series.filter((each) => !kept.includes(each)).map(({ name }) => name).join(", ")}`);
  return kept;
};

// Draws a chart of a shown table into a place.
export const drawChart = (place, kind, table) => {
  const data = dataOf(table, kind === "heat" ? HEAT_ROWS_MAX : ROWS_MAX);
  const isEmpty = !data.names.length || !data.series.some(({ values }) => values.some((value) => value !== null));
  const lacks = isEmpty ? "There are no numbers to draw." : kind === "scatter" && data.series.length < 2 ? "A scatter chart needs two values, one for each axis." : "";
  if (lacks) return place.replaceChildren(el("p", { class: "small" }, lacks));
  data.series = choose(kind, data);
  place.replaceChildren();
  const [room, height] = [Math.max(320, place.clientWidth - 4), Math.max(HEIGHT, place.clientHeight - (data.notes.length ? 34 : 6))];
  const { where, having } = table.layout;
  const about = Object.entries({ ...where, ...having }).map(([name, filter]) => `${table.fields.get(name)?.caption ?? name}: ${describeFilter(filter, table.fields.get(name) ?? {})}`).join("; ");
  const legend = kind === "heat" || kind === "scatter" || data.series.length < 2 ? [] : data.series.map(({ name }) => name);
  const [head, top] = headOf(table.caption, about, legend, room);
  const draw = { scatter: drawPoints, heat: drawHeat }[kind] ?? ((...given) => drawSeries(kind, ...given));
  const { parts, width, height: high } = draw(data, top, room, height);
  const text = `${CHARTS[kind]}: ${data.series.map(({ name }) => name).join(", ")}. The table has the same numbers.`;
  place.append(svg("svg", { role: "img", "aria-label": text, viewBox: `0 0 ${width} ${high}`, width, height: high }, ...[head, parts].flat(4).filter(Boolean)));
  if (data.notes.length) place.append(el("p", { class: "small" }, `The chart shows ${data.notes.join("; ")}.`));
  return null;
};

// ---- pictures -----------------------------------------------------------------------------------------------------------

const STYLES = ["fill", "fill-opacity", "stroke", "stroke-width", "opacity", "font-family", "font-size", "font-weight"];

// Returns the drawn chart as an SVG file that needs no other file.
export const chartAsSvg = (place) => {
  const drawn = place.querySelector("svg");
  if (!drawn) throw new Error("There is no chart.");
  const copy = drawn.cloneNode(true);
  const copies = [...copy.querySelectorAll("*")];
  for (const [at, each] of [...drawn.querySelectorAll("*")].entries()) {
    const style = getComputedStyle(each);
    for (const name of STYLES) copies[at].setAttribute(name, style.getPropertyValue(name));
    copies[at].removeAttribute("class");
  }
  copy.setAttribute("xmlns", "http://www.w3.org/2000/svg");
  copy.prepend(svg("rect", { width: "100%", height: "100%", fill: getComputedStyle(place).backgroundColor }));
  return new Blob([new XMLSerializer().serializeToString(copy)], { type: "image/svg+xml" });
};

// Returns it as a PNG file with four pixels for each one of the page, sharp enough for a slide.
export const chartAsPng = async (place) => {
  const picture = new Image();
  picture.src = `data:image/svg+xml;charset=utf-8,${encodeURIComponent(await chartAsSvg(place).text())}`;
  await picture.decode();
  const canvas = document.createElement("canvas");
  [canvas.width, canvas.height] = [picture.width * 2, picture.height * 2];
  canvas.getContext("2d").drawImage(picture, 0, 0, canvas.width, canvas.height);
  return new Promise((resolve) => canvas.toBlob(resolve, "image/png"));
};
