// Draws the chart of a shown table, with its title, legend and notes, and exports it as a picture.
import { el } from "../pivot/dom.js";
import { CHARTS } from "../pivot/model/layout.js";
import { describeMissing, describePeriods, listHints } from "../pivot/query/answer.js";
import { describeFilters, describeTitle } from "./caption.js";
import { loadColors } from "./colors.js";
import { UndrawableError, buildFigure } from "./figure.js";
import { escapeText, findConfig, loadPlotly, plot } from "./library.js";
import { readSeries } from "./series.js";
import { isEmbedded, say } from "../pivot/model/language.js";

const PICTURE = { width: 1200, height: 675, letters: 150 };
const charts = new WeakMap(); // by their places

class Chart {
  constructor(place) {
    this.place = place;
    this.title = el("strong");
    this.about = el("span");
    this.heading = el("p", { class: "chart-title" }, this.title, " ", this.about);
    this.legend = el("ul", { class: "chart-legend", "aria-label": say("Legend") });
    this.canvas = el("div", { "aria-hidden": "true" });
    this.picture = el("div", { class: "plot", role: "img" }, this.canvas);
    // plotly.js would take a swipe for a zoom or a click, and count a tap twice. Browsers scroll by themselves, and turn a tap into a click.
    this.picture.addEventListener("touchstart", (event) => event.stopPropagation(), { capture: true, passive: true });
    this.notes = el("p", { class: "chart-notes" });
    place.replaceChildren(this.heading, this.legend, this.picture, this.notes);
  }

  async draw(kind, table, { cube, shown, hasTitle = true, select = null }) {
    this.select = select;
    const [{ layout, fields }, [answer]] = [table, shown.answers];
    const remarks = [answer.partial && `These numbers are partial. ${describeMissing(answer)}`, ...listHints(shown.answers), ...table.grid.listNotes()].filter(Boolean);
    const filters = describeFilters(layout, fields); // the page names the periods above the chart
    const about = [...filters, ...describePeriods(answer)].join(" \u00b7 ");
    const content = { kind, series: readSeries(kind, table, Boolean(select)), title: describeTitle(layout, fields), about, remarks };
    this.content = content;
    this.place.setAttribute("aria-busy", "true");
    [this.title.textContent, this.about.textContent, this.heading.hidden] = [content.title, filters.join(" \u00b7 "), !hasTitle];
    this.picture.setAttribute("aria-label", say("{kind}: {title}. The table has the same numbers.", { kind: say(CHARTS[kind]), title: content.title }));
    try {
      const { levels, series } = content.series;
      const [colorOf] = await Promise.all([loadColors(cube, kind === "heat" ? [] : levels), loadPlotly()]);
      if (this.content !== content) return;
      if (kind !== "heat") for (const each of series) each.color = colorOf(each.path);
      await this.#show(content);
    } catch (error) {
      if (this.content !== content) return;
      if (!(error instanceof UndrawableError) && window.Plotly) console.error(error);
      this.picture.hidden = true;
      this.legend.replaceChildren();
      this.notes.textContent = isEmbedded && !(error instanceof UndrawableError) ? say("The chart could not be loaded.") : error.message;
    }
    if (this.content === content) this.place.setAttribute("aria-busy", "false");
  }

  async #show({ kind, series }) {
    // The legend and the notes take their room first.
    const { legend, notes, panels = 1 } = buildFigure(kind, { ...series }, this.place.clientWidth, 0);
    this.place.style.setProperty("--panels", panels);
    this.legend.replaceChildren(...legend.map(({ name, color }) => {
      const key = el("span");
      key.style.background = color;
      return el("li", {}, key, name);
    }));
    this.notes.textContent = notes.join(" ");
    this.picture.hidden = false;
    if (!this.place.clientWidth) return; // it is drawn when it appears
    const taken = [this.heading, this.legend, this.notes].reduce((sum, { offsetHeight }) => sum + offsetHeight, 0);
    await plot(this.canvas, buildFigure(kind, series, this.picture.clientWidth, this.place.clientHeight - taken - 1));
    if (this.select && !this.isListening) this.#listen();
  }

  #listen() {
    this.isListening = true;
    this.canvas.on("plotly_hover", ({ points }) => this.picture.classList.toggle("pointing", Boolean(points[0].customdata)));
    this.canvas.on("plotly_unhover", () => this.picture.classList.remove("pointing"));
    this.canvas.on("plotly_click", ({ points }) => points[0].customdata && this.select(JSON.parse(points[0].customdata)));
  }

  // A picture leaves the page, so it has the title, the filters and the notes in it.
  async toSvg() {
    const { kind, series, title, about, remarks } = this.content;
    const Plotly = await loadPlotly();
    const { data, layout, legend, notes } = buildFigure(kind, series, PICTURE.width, PICTURE.height);
    const lines = [about, [...notes, ...remarks].join(" ")].flatMap((text) => text.match(new RegExp(`\\S.{0,${PICTURE.letters}}(?=\\s|$)|\\S{1,${PICTURE.letters}}`, "gu")) ?? []);
    const top = 72 + lines.length * 18;
    const subtitle = { text: lines.map(escapeText).join("<br>"), font: { size: 13, color: "#55647a" } };
    const font = { size: Math.max(11, Math.min(20, Math.floor(1900 / title.length))), weight: 600, color: "#17212e" };
    const keys = legend.map(({ name, color }) => ({ type: "scatter", mode: "markers", x: [null], y: [null], name: escapeText(name), marker: { color, symbol: "square", size: 12 } }));
    const whole = {
      ...layout, paper_bgcolor: "#fff", showlegend: keys.length > 0, legend: { traceorder: "normal" },
      margin: { ...layout.margin, l: 70, r: Math.max(32, layout.margin.r), b: 56, t: layout.margin.t + top + (kind === "heat" ? 50 : 0) },
      title: { text: escapeText(title), subtitle, font, x: 0.02, xanchor: "left", y: 1 - 28 / layout.height, yanchor: "top" },
    };
    const figure = { data: [...data.map((trace) => ({ ...trace, showlegend: false })), ...keys], layout: whole, config: findConfig() };
    return Plotly.toImage(figure, { format: "svg", width: layout.width, height: layout.height, imageDataOnly: true });
  }
}

// Draws a chart of a shown table into a place. `options` has the `cube`, what `answerOf` has returned as `shown`, and whether the chart `hasTitle`.
// `select` gets the members of a clicked point.
export const drawChart = (place, kind, table, options) => {
  if (!charts.has(place)) charts.set(place, new Chart(place));
  return charts.get(place).draw(kind, table, options);
};

const svgOf = (place) => {
  if (!charts.has(place)) throw new Error("There is no chart.");
  return charts.get(place).toSvg();
};

// Returns the drawn chart as an SVG file that needs no other file.
export const chartAsSvg = async (place) => new Blob([await svgOf(place)], { type: "image/svg+xml" });

// Returns it as a PNG file that is sharp enough for a slide. plotly.js would go through a `blob:` address, which the page forbids.
export const chartAsPng = async (place) => {
  const picture = new Image();
  picture.src = `data:image/svg+xml;charset=utf-8,${encodeURIComponent(await svgOf(place))}`;
  await picture.decode();
  const canvas = Object.assign(document.createElement("canvas"), { width: picture.width * 2, height: picture.height * 2 });
  canvas.getContext("2d").drawImage(picture, 0, 0, canvas.width, canvas.height);
  return new Promise((resolve) => canvas.toBlob(resolve, "image/png"));
};
