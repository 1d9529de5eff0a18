// Formulas over measures, as far as the page has to read them. The node checks and computes them.
import { aggregationOf } from "./aggregations.js";

export const TOKENS = /"(?:[^"]|"")*"|'(?:[^']|'')*'|[\p{L}_][\p{L}\p{N}_]*|\d*\.?\d+(?:e[-+]?\d+)?|\S/giu;

export const quoted = (name) => `"${name.replaceAll('"', '""')}"`;

export const unquoted = (token) => (token.startsWith('"') ? token.slice(1, -1).replaceAll('""', '"') : token);
export const isOverRows = (text) => aggregationOf(text) !== undefined;

// Cuts a formula around calls such as sum(a * b), whose names are columns.
export const piecesOf = (formula) => {
  const pieces = [""];
  let depth = 0;
  for (const token of formula.match(/"[^"]*"|'[^']*'|\[[^\]]*\]|[\p{L}\p{N}_]+(\s*\()?|./gsu) ?? []) {
    const isInside = depth || (isOverRows(token) && pieces.push(""));
    pieces[pieces.length - 1] += token;
    if (isInside && !(depth += token.endsWith("(") - (token === ")"))) pieces.push("");
  }
  return pieces;
};

// Returns the parts of a call such as avg(max(age) per customer) as {outer, inner, levels}; null for any other piece.
export const splitPer = (piece) => {
  const outer = piece.slice(0, piece.indexOf("(") + 1);
  const [before, inner, ...rest] = piecesOf(piece.slice(outer.length));
  const levels = rest.join("");
  return isOverRows(piece) && !before.trim() && /^\s*per\s/i.test(levels) ? { outer, inner, levels } : null;
};

// Returns a call such as sum(accounts.seats each accounts) as its beginning and its end from `each` on, which names a table.
export const splitEach = (piece) => {
  const at = piece.search(/\seach\s+("(?:[^"]|"")+"|[\p{L}\p{N}_.]+)\s*\)$/iu);
  return at < 0 ? [piece, ""] : [piece.slice(0, at), piece.slice(at)];
};

const tokensOf = (formula) => piecesOf(formula).flatMap((piece) => (isOverRows(piece) ? piece : piece.match(TOKENS) ?? []));

// Returns those of some names that a formula mentions.
export const namesIn = (formula, names) => {
  const words = new Set(tokensOf(formula).map((token) => unquoted(token).toLowerCase()));
  return names.filter((name) => words.has(name.toLowerCase()));
};

// Returns whether a formula only adds, subtracts and scales measures for which `addsUp(name)` is true.
export const isLinear = (formula, addsUp) => {
  let shape = tokensOf(formula).map((token) => (/^\.?\d/.test(token) ? "1" : "+-*/(),".includes(token) ? token : /^coalesce$/i.test(token) ? "c" : (/^(sum|count)\s*\((?!\s*distinct\b)/i.test(token) && !splitPer(token) && !splitEach(token)[1]) || addsUp(unquoted(token)) ? "M" : "?")).join("");
  for (let before = ""; before !== shape;) {
    before = shape;
    shape = shape.replace(/c\(M,1\)/, "M").replace(/(?<![c?])\(([1M])\)/, "$1").replace(/(?<!\/)1[*/]1/, "1").replace(/(?<!\/)(M[*/]1|1\*M)/, "M").replace(/(^|\()[-+]([1M])/, "$1$2").replace(/(^|\()([1M])[-+]\2(?![*/])/, "$1$2");
  }
  return shape === "M";
};
