// Splits long labels that begin alike, so that a page can shorten what they share and keep the part that differs.

const SHARED_MIN = 10; // letters before a difference, from which the end of a narrow label could hide it
const LONG_MIN = 20;
const WORD_MAX = 12; // letters of a word before its difference, which a piece repeats
const PIECES_MAX = 3;

/**
 * @typedef {object} Piece
 * @property {string} text
 * @property {number} least the number of its first letters that must stay visible
 */

/**
 * Returns the positions at which each text differs from the others that are equal to it so far.
 * @param {string[]} texts
 * @returns {Map<string, number[]>}
 */
const findDifferences = (texts) => {
  const found = new Map();
  /** @type {{group: string[], start: number, positions: number[]}[]} */
  const waiting = [{ group: [...new Set(texts)], start: 0, positions: [] }];
  for (const { group, start, positions } of waiting) {
    if (group.length < 2) {
      found.set(group[0], positions);
      continue;
    }
    let at = start;
    while (group.every((text) => text[at] === group[0][at])) at += 1;
    const branches = new Map();
    for (const text of group) (branches.get(text[at]) ?? branches.set(text[at], []).get(text[at])).push(text);
    for (const branch of branches.values()) waiting.push({ group: branch, start: at + 1, positions: [...positions, at] });
  }
  return found;
};

const findWordStart = (text, position) => {
  const word = /[^\s_/-]*$/.exec(text.slice(Math.max(0, position - WORD_MAX), position))?.[0] ?? "";
  const start = position - (word.length < WORD_MAX ? word.length : 3);
  return /[\udc00-\udfff]/.test(text[start] ?? "") ? start - 1 : start; // not within a surrogate pair
};

/**
 * Returns a function that splits one of some texts into pieces. All but the first begin with a word that differs.
 * @param {string[]} texts
 * @returns {(text: string) => Piece[]}
 */
export const makeSplitter = (texts) => {
  const differences = findDifferences(texts.filter((text) => text.length > SHARED_MIN).map((text) => text.toLowerCase()));
  return (text) => {
    const positions = text.length < LONG_MIN ? [] : (differences.get(text.toLowerCase()) ?? []).filter((at) => at >= SHARED_MIN);
    const ends = new Map([[0, 4]]); // by the start of each piece, the end of what must stay visible
    for (const at of positions) ends.set(findWordStart(text, Math.min(at, text.length - 1)), at + 2);
    const [first, ...later] = ends.keys();
    const starts = [first, ...later.slice(1 - PIECES_MAX)];
    return starts.map((start, at) => ({ text: text.slice(start, starts[at + 1]), least: (ends.get(start) ?? 0) - start }));
  };
};

const cut = (text, letters) => ([...text].length > letters ? `${[...text].slice(0, letters - 1).join("")}\u2026` : text);

/**
 * Returns texts of about some letters at most, for places that cannot shorten them by themselves, such as charts.
 * @param {string[]} texts
 * @param {number} letters
 */
export const shortenAll = (texts, letters) => {
  const split = makeSplitter(texts);
  return texts.map((text) => {
    let excess = text.length - letters;
    return split(text).map((piece) => {
      const length = Math.max(piece.least + 1, piece.text.length - Math.max(0, excess));
      excess -= Math.max(0, piece.text.length - length);
      return cut(piece.text, length);
    }).join("");
  });
};
