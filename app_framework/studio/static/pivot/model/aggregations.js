// The traits of aggregations, as the node lists them in the descriptions of its cubes.

/**
 * @typedef {object} Aggregations
 * @property {Record<string, string>} in_row_formulas the aggregation of each function over rows
 * @property {string[]} changed_by_repetition the aggregations whose result may change if a row is repeated
 */

/** @type {Map<string, string>} */
const rowFunctions = new Map();
/** @type {Set<string>} */
const changedByRepetition = new Set();

/**
 * Adds the aggregations of a cube to those that the page knows.
 * @param {Aggregations} aggregations
 */
export const addAggregations = (aggregations) => {
  for (const [name, aggregation] of Object.entries(aggregations.in_row_formulas)) rowFunctions.set(name, aggregation);
  for (const aggregation of aggregations.changed_by_repetition) changedByRepetition.add(aggregation);
};

/**
 * Returns the aggregation if a text begins with a call such as sum(a * b).
 * @param {string} text
 */
export const aggregationOf = (text) => {
  const [, name = "", distinct] = /^([^\s(]+)\s*\((\s*distinct\b)?/i.exec(text) ?? [];
  const aggregation = rowFunctions.get(name.toLowerCase());
  return aggregation === "count" && distinct ? "count_distinct" : aggregation;
};

/** @param {string | undefined} aggregation */
export const isChangedByRepetition = (aggregation) => aggregation !== undefined && changedByRepetition.has(aggregation);
