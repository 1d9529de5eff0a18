// The doubts about the numbers of opened files, with the files that were read.
import { el } from "../pivot/dom.js";
import { request } from "../request.js";

const SHOWN_MAX = 3; // more would push the numbers out of sight
const UNKNOWN = { warnings: [{ text: "The files could not be checked. Reload the page to try again.", is_minor: false }], files: [] };

const count = (number, noun) => `${number.toLocaleString()} ${noun}${number === 1 ? "" : "s"}`;

// Returns the warnings and files that the reader may see. A failure must not look like data without warnings.
export const readWarnings = async (cube) => {
  try {
    const response = await request(`/studio/cubes/${encodeURIComponent(cube)}/warnings`);
    if (response.status === 403) return { warnings: [], files: [] };
    return response.ok ? await response.json() : UNKNOWN;
  } catch {
    return UNKNOWN;
  }
};

// Returns the first warnings, above a disclosure with the others and the files. `action` is a button below the warnings.
export const drawWarnings = ({ warnings, files }, action) => {
  const serious = warnings.filter((warning) => !warning.is_minor);
  const notes = warnings.filter((warning) => warning.is_minor);
  const further = serious.slice(SHOWN_MAX);
  const total = new Set(files.flatMap(({ names }) => names)).size;
  const labels = [further.length && count(further.length, "more warning"), total && `${count(total, "file")} read`, notes.length && count(notes.length, "note")].filter(Boolean);
  const draw = (items, kind) => items.map(({ text }) => el("p", { class: kind }, text));
  const tables = el("dl", {}, files.flatMap(({ table, names }) => [el("dt", {}, table), el("dd", {}, names.join(", "))]));
  const body = el("div", { tabindex: 0, role: "group", "aria-label": "Files and notes" }, draw(further, "warning"), tables, draw(notes, "note"));
  const details = labels.length > 0 && el("details", {}, el("summary", {}, labels.join(" \u00b7 ")), body);
  const attributes = { class: serious.length ? "warnings notice" : "warnings", role: "group", "aria-label": serious.length ? "Warnings" : "Files", hidden: !serious.length && !details };
  return el("div", attributes, draw(serious.slice(0, SHOWN_MAX), "warning"), action, details);
};
