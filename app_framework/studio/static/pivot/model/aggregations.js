// The traits of aggregations, as the node lists them in the descriptions of its cubes.

/**
 * @typedef {object} Aggregations
 * @property {Record<string, string>} in_row_formulas the aggregation of each function over rows
 * @property {string[]} changed_by_repetition the aggregations whose result may change if a row is repeated
 */

/**
 * During an upgrade, a description may come from a node of 0.7, which has these and lists none. Add nothing here.
 * @type {Aggregations}
 */
const OF_OLDER_NODES = {
  in_row_formulas: {
    ...Object.fromEntries(["sum", "avg", "min", "max", "median", "stddev", "variance", "count", "count_distinct"].map((name) => [name, name])),
    average: "avg",
    mean: "avg",
  },
  changed_by_repetition: ["sum", "avg", "median", "stddev", "variance", "count"],
};

/** @type {Map<string, string>} */
const rowFunctions = new Map();
/** @type {Set<string>} */
const changedByRepetition = new Set();

/**
 * Adds the aggregations of a cube to those that the page knows.
 * @param {Aggregations} [aggregations]
 */
export const addAggregations = (aggregations = OF_OLDER_NODES) => {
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
