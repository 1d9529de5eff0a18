// Formulas over measures, as far as the page has to read them. The node checks and computes them.

const TOKENS = /"(?:[^"]|"")*"|'(?:[^']|'')*'|[\p{L}_][\p{L}\p{N}_]*|\d*\.?\d+(?:e[-+]?\d+)?|\S/giu;

export const quoted = (name) => `"${name.replaceAll('"', '""')}"`;

const unquoted = (token) => (token.startsWith('"') ? token.slice(1, -1).replaceAll('""', '"') : token);
const tokensOf = (formula) => formula.match(TOKENS) ?? [];

// Returns those of some names that a formula mentions.
export const namesIn = (formula, names) => {
  const words = new Set(tokensOf(formula).map((token) => unquoted(token).toLowerCase()));
  return names.filter((name) => words.has(name.toLowerCase()));
};

// Returns a formula in which a measure has another name.
export const renameIn = (formula, before, after) => formula.replace(TOKENS, (token) => (unquoted(token) === before ? quoted(after) : token));

// Returns whether a formula only adds, subtracts and scales measures for which `addsUp(name)` is true.
export const isLinear = (formula, addsUp) => {
  let shape = tokensOf(formula).map((token) => (/^\.?\d/.test(token) ? "1" : "+-*/(),".includes(token) ? token : /^coalesce$/i.test(token) ? "c" : addsUp(unquoted(token)) ? "M" : "?")).join("");
  for (let before = ""; before !== shape;) {
    before = shape;
    shape = shape.replace(/c\(M,1\)/, "M").replace(/(?<![c?])\(([1M])\)/, "$1").replace(/(?<!\/)1[*/]1/, "1").replace(/(?<!\/)(M[*/]1|1\*M)/, "M").replace(/(^|\()[-+]([1M])/, "$1$2").replace(/(^|\()([1M])[-+]\2(?![*/])/, "$1$2");
  }
  return shape === "M";
};
