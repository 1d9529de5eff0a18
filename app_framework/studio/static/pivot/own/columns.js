// The columns that formulas over rows read, and the translation of what people type into the names of the node.
import { request } from "../../request.js";
import { isOverRows, piecesOf, splitEach, splitPer } from "../model/formula.js";
import { inFormula } from "./completion.js";

const NAME = /'(?:[^']|'')*'|(?<![.\p{L}\p{N}_])(?:"((?:[^"]|"")*)"|\[([^\]]*)\]|([\p{L}_][\p{L}\p{N}_]*))(?![\p{L}\p{N}_.]|\s*\()|"(?:[^"]|"")*"/gu;
const KEYWORD = /^(and|as|case|distinct|else|end|false|in|is|like|not|null|or|then|true|when)$/i;

const fold = (text) => text.trim().toLowerCase().replaceAll("_", " ");

// Adds the columns that the reader may aggregate to a cube. Without them, the menus offer only its fields.
export const loadColumns = async (cube) => {
  const answer = await request(`/studio/cubes/${encodeURIComponent(cube.name)}/columns`).then((each) => each.json()).catch(() => ({}));
  cube.open_columns = answer.columns;
  cube.conversions = answer.conversions;
};

// Returns the columns of a cube as {name, text, fields}. Without them, formulas need the exact names.
export const readColumns = (cube) => (cube.open_columns ?? []).map(({ path, fields }) => ({ name: path.join("."), text: path.map(inFormula).join("."), fields: fields.map((name) => cube.fields.get(name)).filter(Boolean) }));

// Replaces each name that means one of some choices {name, text, captions}. In brackets, captions come first.
const replaceNames = (text, choices) => text.replace(NAME, (token, inQuotes, inBrackets, bare) => {
  const word = inQuotes?.replaceAll('""', '"') ?? inBrackets ?? bare;
  if (word === undefined || KEYWORD.test(token)) return token;
  const byName = [choices.filter(({ name }) => name === word), choices.filter(({ name }) => fold(name) === fold(word))];
  const byCaption = choices.filter(({ captions }) => captions.map(fold).includes(fold(word)));
  if (inBrackets === undefined && byName[0].length) return token;
  return (inBrackets === undefined ? [...byName, byCaption] : [byCaption, ...byName]).find(({ length }) => length === 1)?.[0].text ?? token;
});

// Returns a formula with the names of its measures and columns. It may begin with = as in Excel, and have [captions] as in Metabase.
export const translate = (typed, measures, columns) => {
  const ofCells = measures.map(({ name, caption }) => ({ name, text: inFormula(name), captions: [caption] }));
  const ofRows = columns.map((column) => ({ ...column, captions: column.fields.flatMap(({ name, caption }) => [name, caption]) }));
  // People write sum(revenue), although the measure is a sum already and no column has its values.
  const sums = measures.filter(({ name, kind }) => kind === "sum" && !columns.some(({ fields }) => fields.some((field) => field.name === name))).map(({ name }) => inFormula(name));
  return piecesOf(typed.trim().replace(/^=\s*/, "")).map((piece) => {
    if (!isOverRows(piece)) return replaceNames(piece, ofCells);
    const per = splitPer(piece);
    if (per) return per.outer + replaceNames(per.inner, ofRows) + per.levels;
    const [call, each] = splitEach(piece);
    if (each) return replaceNames(call, ofRows) + each;
    const summed = /^sum\s*\((.*)\)$/is.exec(replaceNames(piece, ofCells))?.[1]?.trim();
    return sums.includes(summed) ? summed : replaceNames(piece, ofRows);
  }).join("");
};
