// Summarizes a column without a typed formula. A summary is a measure of the model, or else an ordinary formula of the layout.
import { aggregationOf, isChangedByRepetition } from "../model/aggregations.js";
import { baseOf } from "../model/derived.js";
import { TOKENS, namesIn, piecesOf, quoted, splitPer, unquoted } from "../model/formula.js";
import { put, remove } from "../model/layout.js";

/**
 * @typedef {object} Column
 * @property {string[]} path the references that lead to its table, and its name
 * @property {string} family the kind of its type
 * @property {string[]} fields the visible fields that stand for it
 * @property {string[]} related further visible fields that read only this column, such as the year of a date
 * @property {boolean} has_own_order whether the model orders its values, as in S, M, L
 * @property {string | null} level the level with its values, which the list of fields may leave out
 * @property {string[]} per the levels whose members are the rows of its table, if it is a joined one
 * @property {Record<string, string>} measures the measures of the model that aggregate it, by aggregation
 */

const SUMMARIES = { sum: "Sum", avg: "Average", min: "Minimum", max: "Maximum", count_distinct: "Distinct count" };
const NUMBERS = ["integer", "decimal", "float", "boolean"];
const CAPTION_MAX = 900; // a query takes names of 1,000 letters

/** @returns {Column[]} */
const listColumns = (cube) => (cube.open_columns ?? []).filter(({ family }) => family !== "array" && family !== "other");

/** @param {Column} column */
const writeFormula = ({ path, family, per }, kind) => {
  const name = path.map(quoted).join(".");
  const value = family === "boolean" && kind !== "count_distinct" ? `CAST(${name} AS INTEGER)` : name;
  return per.length && isChangedByRepetition(kind) ? `${kind}(max(${value}) per ${per.map(quoted).join(", ")})` : `${kind}(${value})`;
};

// Returns the column behind a field or a summary, if it has one.
export const findColumn = (cube, name) => {
  const { isOwn, formula } = cube.fields.hasPlain(name) ? cube.fields.get(name) : {};
  if (isOwn) return listColumns(cube).find((column) => Object.keys(SUMMARIES).some((kind) => writeFormula(column, kind) === formula));
  return listColumns(cube).find(({ fields, related, level }) => [...fields, ...related, level].includes(name));
};

// Returns the levels with the values of columns, such as each single price.
export const listValueLevels = (cube) => listColumns(cube).flatMap(({ level }) => level ?? []);

/** @param {Column} column */
export const nameColumn = ({ path, level }, fields) => {
  const field = level === null ? undefined : fields.get(level);
  if (!field) return path.join(" ").replaceAll("_", " ");
  return field.visible ? field.caption : field.caption.replace(/ values$/, "");
};

/**
 * Returns the aggregations that fit the type of a column, as [kind, caption]. The minimum of S, M and L would be L.
 * @param {Column} column
 */
export const listSummaries = ({ family, has_own_order: hasOwnOrder }) => {
  const kinds = NUMBERS.includes(family) ? Object.keys(SUMMARIES) : [...(hasOwnOrder ? [] : ["min", "max"]), "count_distinct"];
  return kinds.map((kind) => [kind, SUMMARIES[kind]]);
};

/** @param {Column} column */
const chooseName = (column, kind, fields) => {
  const caption = nameColumn(column, fields).replace(/[.,~"\s]+/g, " ").slice(-CAPTION_MAX).trim();
  // Exports and dashboards lack the warning of the page, so the name carries it.
  const wanted = `${SUMMARIES[kind]} of ${caption}${isChangedByRepetition(kind) && column.path.length > 1 && !column.per.length ? " (repeated per row)" : ""}`;
  const taken = new Set([...fields.keys()].map((each) => each.toLowerCase()));
  let name = wanted;
  for (let number = 2; taken.has(name.toLowerCase()); number += 1) name = `${wanted} ${number}`;
  return name;
};

/**
 * Returns a layout with a summary among its values.
 * @param {Column} column
 * @param {*} replaced the value whose place it takes; null to add it at the end
 */
export const addSummary = (layout, fields, column, kind, replaced) => {
  const formula = writeFormula(column, kind);
  const known = column.measures[kind] ?? [...fields.values()].find((each) => each.isOwn && each.formula === formula)?.name;
  const name = known ?? chooseName(column, kind, fields);
  // A currency or a percent sign holds for every summary but a count.
  const format = kind !== "count_distinct" && [column.measures.sum, column.measures.avg].map((each) => fields.get(each)?.format).find((each) => /[^#0.,]/.test(each ?? ""));
  const define = known ? layout.define : { ...layout.define, [name]: { formula, ...(format ? { format } : {}) } };
  const next = put({ ...layout, define }, name, "values", replaced);
  if (replaced === null || replaced === name) return next;
  return remove({ ...next, sort: next.sort?.by === replaced ? { ...next.sort, by: name } : next.sort }, replaced);
};

/**
 * Returns the columns that an expression names. A bare name is that of the base table's column, if it has one.
 * @param {string} expression
 * @param {Column[]} columns
 */
const findNamed = (expression, columns) => {
  const tokens = expression.match(TOKENS) ?? [];
  return tokens.flatMap((token, at) => {
    if ([".", "("].includes(tokens[at + 1])) return [];
    const table = tokens[at - 1] === "." ? unquoted(tokens[at - 2]) : undefined;
    const same = columns.filter(({ path }) => path.at(-1) === unquoted(token));
    return same.find(({ path }) => path.at(-2) === table) ?? same.find(({ path }) => path.length === 1) ?? same.slice(0, 1);
  });
};

// Returns the reader's formulas behind some measures, whether a link or the model has them.
const listOwnFormulas = (names, fields) => {
  const own = [...fields.values()].filter(({ isOwn, formula }) => isOwn && formula).map(({ name }) => name);
  const needed = new Set(names.filter((name) => own.includes(name)));
  for (const name of needed) for (const used of namesIn(fields.get(name).formula, own)) needed.add(used);
  return [...needed].map((name) => fields.get(name).formula);
};

// Returns the warning about the reader's sums, averages and counts that read only joined tables; an empty text if the table has none.
export const describeRepeatedSums = (cube, { values }) => {
  const formulas = listOwnFormulas(values.map(baseOf), cube.fields);
  const sums = formulas.flatMap(piecesOf).map((piece) => splitPer(piece)?.inner ?? piece).filter((piece) => isChangedByRepetition(aggregationOf(piece))).map((piece) => findNamed(piece, listColumns(cube)));
  const names = new Set(sums.filter((columns) => columns.every(({ path }) => path.length > 1)).flat().map(({ path }) => path.join(".")));
  return names.size ? `This table counts ${[...names].join(" and ")} once for each row that refers to it, which changes sums, averages and counts. To count each row of a joined table once, use \u201cper\u201d with the level of its key, as in avg(max(column) per level).` : "";
};
