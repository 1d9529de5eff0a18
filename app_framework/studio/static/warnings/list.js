// The doubts about the numbers of opened files, with the files that were read.
import { el } from "../pivot/dom.js";
import { request } from "../request.js";

const SHOWN_MAX = 3; // more would push the numbers out of sight
const IDS_MAX = 200; // in one request
const ALWAYS_SHOWN = ["missing", "repeated", "wrong", "unjoined"]; // the effects that change totals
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

// Accepts or restores the warnings with some ids.
export const changeWarnings = async (cube, change, ids) => {
  for (let first = 0; first < ids.length; first += IDS_MAX) {
    const body = JSON.stringify({ [change]: ids.slice(first, first + IDS_MAX) });
    const response = await request(`/studio/cubes/${encodeURIComponent(cube)}/application`, { method: "PATCH", headers: { "Content-Type": "application/json" }, body });
    if (!response.ok) throw new Error((await response.json()).detail);
  }
};

// Returns a button that accepts or restores some warnings, if the reader may. `onChange` shows the new state.
const makeButton = (cube, warnings, text, label, change, onChange) => {
  const ids = warnings.map(({ id }) => id).filter(Boolean);
  if (!ids.length) return null;
  const problem = el("span", { class: "refusal" });
  const send = async () => {
    try {
      await changeWarnings(cube, change, ids);
      // These change the figures, or whether there are any.
      if (warnings.some(({ changes_figures: changesFigures }) => changesFigures)) location.reload();
      else await onChange();
    } catch (error) {
      problem.replaceChildren(el("span", { role: "alert" }, error instanceof Error ? error.message : ""));
    }
  };
  const title = change === "acceptWarnings" ? "Hide the listed warnings until their facts change" : "Show this warning above the numbers";
  return [el("button", { type: "button", title, "aria-description": text, onclick: send }, label), problem];
};

// Returns the accepted warnings as a section of the dialog that edits the model.
export const drawAccepted = (cube, accepted, onChange) => {
  if (!accepted.length) return [];
  const items = accepted.map((warning) => el("li", { class: "with-actions" }, el("span", {}, warning.text), makeButton(cube, [warning], warning.text, "Show again", "restoreWarnings", onChange)));
  return [el("h3", {}, "Accepted warnings"), el("ul", { class: "accepted-warnings", "aria-label": "Accepted warnings" }, items)];
};

// Returns the warnings by their kind, in the order of the worst of each.
const groupByKind = (warnings) => {
  const kinds = [...new Set(warnings.map(({ kind }) => kind))];
  return kinds.map((kind) => ({ kind, entries: warnings.filter((warning) => warning.kind === kind) }));
};

// Returns the effect of the warnings of one kind in a line, which unfolds their files and their advice.
const drawKind = (cube, entries, headline, onChange) => {
  if (!headline) return entries.map(({ text }) => el("p", { class: "warning" }, text));
  const texts = el("ul", { tabindex: 0, "aria-label": headline }, entries.map(({ text }) => el("li", {}, text)));
  const folded = el("details", {}, el("summary", { class: "warning" }, headline), texts);
  return el("div", { class: "warning-line" }, folded, makeButton(cube, entries, headline, entries[0].kind === "currencies" ? "Add up anyway" : "Accept", "acceptWarnings", onChange));
};

// Returns the worst kinds of warnings, which come first, above a disclosure with the others and the files. `action` is a button below the warnings.
export const drawWarnings = (cube, { warnings, files, accepted = [], counted = "", headlines = {} }, onChange, action) => {
  const serious = warnings.filter((warning) => !warning.is_minor);
  const notes = warnings.filter((warning) => warning.is_minor);
  const kinds = groupByKind(serious);
  const shown = Math.max(SHOWN_MAX, kinds.filter(({ entries }) => ALWAYS_SHOWN.includes(entries[0].effect)).length);
  const further = kinds.slice(shown);
  const heading = counted && serious.some(({ effect }) => effect === "missing" || effect === "unjoined") && el("p", { class: "counted" }, counted);
  const total = new Set(files.flatMap(({ names }) => names)).size;
  const labels = [further.length && count(further.length, "more warning"), total && (heading ? "Files" : counted || `${count(total, "file")} read`), notes.length && count(notes.length, "note"), accepted.length && count(accepted.length, "accepted warning")].filter(Boolean);
  const drawSerious = ({ kind, entries }) => drawKind(cube, entries, headlines[kind], onChange);
  const drawNotes = (items, prefix) => items.map(({ text }) => el("p", { class: "note" }, prefix + text));
  const tables = el("dl", {}, files.flatMap(({ table, names }) => [el("dt", {}, table), el("dd", {}, names.join(", "))]));
  const body = el("div", { tabindex: 0, role: "group", "aria-label": "Files and notes" }, further.flatMap(drawSerious), tables, drawNotes(notes, ""), drawNotes(accepted, "Accepted: "));
  const details = labels.length > 0 && el("details", {}, el("summary", {}, labels.join(" \u00b7 ")), body);
  const attributes = { class: serious.length ? "warnings notice" : "warnings", "data-accepted": accepted.length, role: "group", "aria-label": serious.length ? "Warnings" : "Files", hidden: !serious.length && !details };
  return el("div", attributes, heading || null, kinds.slice(0, shown).flatMap(drawSerious), action, details);
};
