// Merges queries that differ only in plain measures, so that the node reads their rows once. An item is {cube, query}.
import { toJson } from "./queries.js";

const PLAIN_KINDS = ["sum", "count", "count_distinct", "avg", "min", "max"];
const CHOOSING_ROWS = ["having", "order", "top", "limit", "offset", "all-members"];
const TOO_LARGE = 413; // the results of a batch have one limit together

const isPlain = (field) => PLAIN_KINDS.includes(field?.kind) && !field.except && !field.lacks;

// Plain measures of one fact table have the same rows, unless the query chooses rows by their values.
export const findKey = ({ cube, query }) => {
  const { measures, ...others } = query;
  const hasOneTable = ![...cube.fields.values()].some((field) => field.several_tables);
  const arePlain = measures.every((name) => isPlain(cube.fields.get(name)) && !Object.hasOwn(others.define ?? {}, name));
  const choosesRows = CHOOSING_ROWS.some((name) => name in others);
  return toJson(hasOneTable && arePlain && !choosesRows ? others : query, cube);
};

export const merge = (items) => {
  const [{ cube, query }] = items;
  const added = items.flatMap((item) => item.query.measures).filter((name) => !query.measures.includes(name));
  return { cube, query: { ...query, measures: [...query.measures, ...new Set(added)] } };
};

export const pick = (result, { query }, merged) => {
  const { measures } = merged.query;
  const isWhole = measures.every((name) => query.measures.includes(name));
  // An error, a hint or a warning may be that of another card's measure.
  if (result instanceof Error) return isWhole && Object(result).status !== TOO_LARGE ? result : null;
  if (!isWhole && (result.partial || result.hints?.length)) return null;
  const own = structuredClone(result); // a card changes what it gets
  if (JSON.stringify(measures) === JSON.stringify(query.measures)) return own;
  const levels = own.columns.length - measures.length;
  const places = [...Array(levels).keys(), ...query.measures.map((name) => levels + measures.indexOf(name))];
  const keep = (row) => places.map((place) => row[place]);
  return { ...own, columns: keep(own.columns), rows: own.rows.map(keep) };
};
