// Summarizes a column without a typed formula. A summary is a measure of the model, or else an ordinary formula of the layout.
import { isChangedByRepetition } from "../model/aggregations.js";
import { quoted } from "../model/formula.js";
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
 * @property {string} [each] the base table, for whose rows the values repeat, if a joined table has no such levels
 * @property {Record<string, string>} measures the measures of the model that aggregate it, by aggregation
 */

const SUMMARIES = { sum: "Sum", avg: "Average", min: "Minimum", max: "Maximum", count_distinct: "Distinct count" };
const NUMBERS = ["integer", "decimal", "float", "boolean"];
const CAPTION_MAX = 900; // a query takes names of 1,000 letters

/** @returns {Column[]} */
const listColumns = (cube) => (cube.open_columns ?? []).filter(({ family }) => family !== "array" && family !== "other");

/** @param {Column} column */
const writeFormula = ({ path, family, per, each }, kind) => {
  const name = path.map(quoted).join(".");
  const value = family === "boolean" && kind !== "count_distinct" ? `CAST(${name} AS INTEGER)` : name;
  if (!isChangedByRepetition(kind)) return `${kind}(${value})`;
  return per.length ? `${kind}(max(${value}) per ${per.map(quoted).join(", ")})` : `${kind}(${value}${each ? ` each ${quoted(each)}` : ""})`;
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
  // Exports and dashboards do not show the formula, so the name says what it counts.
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
