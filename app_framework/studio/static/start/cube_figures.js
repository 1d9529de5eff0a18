// The key figures of one cube on the start page. Each cube has its own requests, so none waits for another.
import { describeDefaults } from "../charts/caption.js";
import { askAll } from "../overview/batch.js";
import { readCube } from "../overview/cubes.js";
import { askForTrend, planFigures, spanOf } from "../overview/figures.js";
import { KeyFigure } from "../overview/key_figure.js";
import { LiveLoader } from "../overview/live.js";
import { el } from "../pivot/dom.js";
import { writeDays } from "../pivot/model/format.js";
import { EMPTY } from "../pivot/model/layout.js";
import { describeStrays, findOldestVersions } from "../pivot/period/plan.js";
import { describeAway, describeMissing, listHints } from "../pivot/query/answer.js";
import { RefusedError } from "../pivot/query/queries.js";
import { drawSeriousWarnings } from "../warnings/serious.js";

const drawFigure = (figure) => {
  const { caption, description } = figure.field;
  const shown = new KeyFigure();
  shown.show(figure);
  return el("div", { role: "group", "aria-label": caption }, el("p", { class: "figure-name", title: description }, caption), shown.element);
};

const describeScope = (cube, plan) => [plan?.data && `All time (${writeDays(spanOf(plan))})`, ...describeStrays(plan), ...describeDefaults(EMPTY, cube.fields)].filter(Boolean).join(" \u00b7 ");

export class CubeFigures {
  /** @type {LiveLoader | null} */
  #loader = null;
  /** @type {HTMLElement | null} */
  #warnings = null;

  constructor(name, place) {
    /** @type {any} */
    this.cube = { name }; // the first load adds its description
    this.place = place;
    this.scope = el("p", { class: "small" });
    this.note = el("p", { class: "notice", role: "status", hidden: true });
    this.paused = el("p", { class: "notice", role: "status", hidden: true }, "Live updates are paused. Retrying automatically.");
    this.figures = el("div", { class: "cube-figures" });
    place.setAttribute("aria-busy", "true");
    place.append(this.scope, this.note, this.paused, this.figures);
  }

  start() {
    if (this.#loader) return;
    this.#loader = new LiveLoader(this.cube, this.place, {
      load: (signal) => this.#load(signal),
      fail: (error) => this.#fail(error),
      tellAway: (isAway) => this.paused.toggleAttribute("hidden", !isAway),
    });
    this.#loader.run();
  }

  stop() {
    this.#loader?.close();
    this.#loader = null;
  }

  async #load(signal) {
    const { cube } = this;
    if (!cube.measures?.length) Object.assign(cube, await readCube(cube.name, signal));
    this.#warnings ??= this.place.insertBefore(drawSeriousWarnings(cube), this.figures);
    // A query cube gets its measures from the first data cube that joins.
    if (!cube.measures.length) throw new RefusedError({ detail: "This cube has no measures yet, or none that you may see.", retryable: true }, 0);
    const layout = { ...EMPTY, values: cube.overview.measures };
    if (!layout.values.length) {
      this.#showNotes([]);
      return { layout, versions: {} };
    }
    const plan = await askForTrend(cube, layout, {}, signal);
    const { queries, read } = planFigures(cube, layout, {}, plan);
    const results = await askAll(queries, signal);
    signal.throwIfAborted();
    this.figures.replaceChildren(...read(results).figures.map(drawFigure));
    this.scope.textContent = describeScope(cube, plan);
    const [result] = results;
    this.#showNotes([result.partial && `These numbers are partial. ${describeMissing(result)}`, ...listHints(results)]);
    return { layout, versions: findOldestVersions(result, plan) };
  }

  #fail(error) {
    this.figures.replaceChildren();
    this.scope.textContent = "";
    this.#showNotes([describeAway(error), error.isPassing && "Retrying automatically."]);
  }

  #showNotes(sentences) {
    this.note.textContent = sentences.filter(Boolean).join(" ");
    this.note.hidden = !this.note.textContent;
  }
}
