// What the screens for scenarios share: their dialog, and values as people read and type them.
import { el } from "../pivot/dom.js";
import { readNumber, writerOf } from "../pivot/model/format.js";
import { loadStyles } from "../pivot/style_sheets.js";

await loadStyles("../scenarios/scenarios.css");

const DECIMAL_SIGN = writerOf({ type: "decimal(2,1)" })(0.5)[1];
const DOUBLE_PLACES = 4; // amounts from files have as many
const DOUBLE_DIGITS = 15;
const PLACES_MAX = 20;

/** @param {import("./requests.js").Column} column */
export const isNumber = ({ family }) => ["integer", "decimal", "float"].includes(family);

/** @param {number} number @param {string} noun */
export const count = (number, noun) => `${number.toLocaleString()} ${noun}${number === 1 ? "" : "s"}`;

/**
 * Returns a value with all its digits and the decimal sign of the reader's language.
 * @param {string | null} text @param {import("./requests.js").Column} column
 */
export const writeValue = (text, column) => (isNumber(column) ? text?.replace(".", DECIMAL_SIGN) : text) ?? "";

/**
 * Returns the text for the node of a typed value.
 * @param {string} typed @param {import("./requests.js").Column} column
 */
export const readValue = (typed, column) => {
  if (column.family === "text") return typed || null;
  if (!typed.trim()) return null;
  if (!isNumber(column)) return typed.trim();
  if (typed.includes("%")) throw new Error(`Write a plain number, such as ${writeValue("0.05", column)} for 5%.`);
  return String(readNumber(typed.trim().replace(/^\+/, ""), { type: "double", format: null, caption: column.name }));
};

/**
 * Returns the sums of a column before and after a change, and any others, all with the same places. Exact types keep all their digits.
 * @param {import("./requests.js").Column | undefined} column @param {string[]} sums
 */
export const writeSums = (column, ...sums) => {
  const rounded = column?.family === "float" ? roundDoubles(sums.map(Number)) : sums;
  const places = Math.max(...rounded.map((sum) => sum.split(".")[1]?.length ?? 0));
  return sums.map(writerOf({ type: `decimal(38,${places})` }));
};

/**
 * Returns doubles with few places, but enough to show the smallest one and the change. Digits beyond their precision are noise.
 * @param {number[]} sums
 */
const roundDoubles = (sums) => {
  const magnitudes = [...sums, sums[1] - sums[0]].filter(Boolean).map((sum) => Math.floor(Math.log10(Math.abs(sum))));
  const wanted = Math.max(DOUBLE_PLACES, 1 - Math.min(...magnitudes));
  const places = Math.max(0, Math.min(wanted, DOUBLE_DIGITS - 1 - Math.max(...magnitudes), PLACES_MAX));
  return sums.map((sum) => sum.toFixed(places).replace(/(\.\d*?)0*(e.*)?$/, (_, kept, exponent) => (exponent ? "" : kept)));
};

/** @param {string} text @param {(event: any) => unknown} onclick @param {object} attributes */
export const button = (text, onclick, attributes = {}) => el("button", { type: "button", onclick, ...attributes }, text);

/** A large dialog with a heading, messages, rows that scroll, and buttons below. */
export class Screen {
  /** @param {{id: string, title: string, filters?: string, scenario: string, mayClose?: () => boolean}} options */
  constructor({ id, title, filters = "", scenario, mayClose = () => true }) {
    this.lead = el("p", { class: "small", role: "status" }, "Running query\u2026");
    this.problem = el("div", { class: "notice", role: "alert", hidden: true });
    this.tools = el("div", { class: "line" });
    this.body = el("div", { class: "body" });
    this.foot = el("div", { class: "line foot" });
    const heading = el("div", {}, el("span", { class: "scenario-name" }, `Scenario ${scenario}`), el("h2", { id: `${id}-title` }, title, filters && [" ", el("span", { class: "small filters" }, filters)]));
    const head = el("div", { class: "head" }, heading, button("Close", () => mayClose() && this.dialog.close()));
    this.dialog = el("dialog", { class: "told planning", "aria-labelledby": `${id}-title`, "data-testid": id }, head, this.lead, this.tools, this.problem, this.body, this.foot);
    this.dialog.addEventListener("cancel", (event) => mayClose() || event.preventDefault());
    this.dialog.addEventListener("close", () => this.dialog.remove());
    document.body.append(this.dialog);
    this.dialog.showModal();
  }

  /** @param {(string | Node)[]} content nothing removes the message */
  showProblem(...content) {
    this.problem.replaceChildren(...content);
    this.problem.hidden = !content.length;
  }

  /**
   * Runs one request at a time, and shows why it has failed.
   * @param {() => Promise<unknown>} work
   */
  async run(work) {
    if (this.dialog.ariaBusy === "true") return;
    this.dialog.ariaBusy = "true";
    this.showProblem();
    try {
      await work();
    } catch (error) {
      this.showProblem(/** @type {Error} */ (error).message);
    }
    this.dialog.ariaBusy = "false";
  }
}
