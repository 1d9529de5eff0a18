// Completes the names of measures, columns and functions while a formula is typed.
import { el } from "../dom.js";
import { isOverRows, piecesOf, quoted } from "../model/formula.js";

const FUNCTIONS = { sum: "sum over rows", avg: "average over rows", min: "minimum over rows", max: "maximum over rows", count: "number of values", abs: "absolute value", coalesce: "first value that is not empty", greatest: "largest value", least: "smallest value", nullif: "empty if both are equal", round: "rounded", sqrt: "square root", power: "raised to a power", ln: "natural logarithm" };
const TYPED = /(?:\[[^\]]*|[\p{L}_][\p{L}\p{N}_]*)$/u;
const KEYWORDS = /^(all|and|as|at|by|case|else|end|from|group|in|is|left|like|limit|not|null|or|order|right|then|to|when)$/i;

// Returns the name of a measure as a formula has it.
export const inFormula = (name) => (/^[\p{L}_][\p{L}\p{N}_]*$/u.test(name) && !KEYWORDS.test(name) ? name : quoted(name));

// Returns the list of suggestions for an input. The arrow keys choose one, and Enter or Tab inserts it.
export const completionOf = (input, measures, columns) => {
  const list = el("ul", { id: "suggestions", class: "suggestions", role: "listbox", "aria-label": "Suggestions", tabindex: 0 });
  const ofCells = [
    ...measures.map(({ name, caption }) => ({ text: inFormula(name), about: caption === name ? "" : caption, words: `${name} ${caption}`.toLowerCase() })),
    ...Object.entries(FUNCTIONS).map(([name, about]) => ({ text: `${name}(`, about, words: name, isFunction: true })),
  ];
  const ofRows = [
    ...columns.map(({ name, text, fields }) => ({ text, about: "column", words: [name, ...fields.map(({ caption }) => caption)].join(" ").toLowerCase() })),
    ...ofCells.filter(({ isFunction, text }) => isFunction && !isOverRows(text)),
  ];
  let [found, at, typed] = [[], -1, ""];
  const insert = ({ text }) => {
    input.setRangeText(text, input.selectionStart - typed.length, input.selectionEnd, "end");
    input.focus();
    input.dispatchEvent(new Event("input", { bubbles: true }));
  };
  const draw = () => {
    list.replaceChildren(...found.map((each, number) => el("li", { id: `suggestion-${number}`, role: "option", "aria-selected": number === at, onclick: () => insert(each) }, el("code", {}, each.text), el("small", {}, each.about))));
    if (at < 0) input.removeAttribute("aria-activedescendant");
    else input.setAttribute("aria-activedescendant", `suggestion-${at}`);
    list.children[at]?.scrollIntoView({ block: "nearest" });
  };
  // Without a word to complete, the list has all measures, so that it keeps its place and they can be clicked.
  const suggest = () => {
    const before = input.value.slice(0, input.selectionStart);
    const all = columns.length && isOverRows(piecesOf(before).at(-1)) ? ofRows : ofCells;
    typed = (before.split('"').length % 2 ? TYPED : /"[^"]*$/).exec(before)?.[0] ?? "";
    const word = typed.replace(/^["[]/, "").toLowerCase();
    const matches = word ? all.filter(({ words }) => words.includes(word)).sort((a, b) => b.words.startsWith(word) - a.words.startsWith(word)) : [];
    const isComplete = matches.some(({ text }) => text.toLowerCase() === typed.toLowerCase());
    found = matches.length ? matches : all.filter(({ isFunction }) => !isFunction);
    at = matches.length && !isComplete && !KEYWORDS.test(typed) ? 0 : -1;
    draw();
  };
  for (const [name, value] of Object.entries({ role: "combobox", "aria-controls": list.id, "aria-expanded": true, "aria-autocomplete": "list" })) input.setAttribute(name, value);
  for (const event of ["input", "click"]) input.addEventListener(event, suggest);
  input.addEventListener("keyup", ({ key }) => /^(ArrowLeft|ArrowRight|Home|End)$/.test(key) && suggest());
  input.addEventListener("keydown", (event) => {
    const by = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (by) at = Math.max(0, Math.min(found.length - 1, at + by));
    else if (at >= 0 && (event.key === "Enter" || (event.key === "Tab" && !event.shiftKey))) insert(found[at]);
    else return;
    event.preventDefault();
    draw();
  });
  suggest();
  return list;
};
