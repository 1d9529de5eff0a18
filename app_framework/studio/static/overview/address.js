// Reads and writes the state of an overview or a dashboard as the part of an address after its `#`.
import { EMPTY, toHash } from "../pivot/model/layout.js";
import { isPeriod } from "../pivot/period/period.js";
import { addressOfPath } from "../request.js";

export const COMPARED = { compare: "previous" }; // the period until the reader chooses one

export const isObject = (value) => typeof value === "object" && value !== null && !Array.isArray(value);

// Each part is JSON. Parts with their default values are left out.
export const writeState = (state, defaults) => {
  const parts = Object.keys(defaults).map((name) => [name, JSON.stringify(state[name])]).filter(([name, text]) => text !== JSON.stringify(defaults[name]));
  return `#${new URLSearchParams(parts)}`;
};

// Throws an error if the address is damaged.
export const readState = (hash, defaults) => {
  const parts = new URLSearchParams(hash.slice(1));
  const state = Object.fromEntries(Object.entries(defaults).map(([name, value]) => [name, parts.has(name) ? JSON.parse(parts.get(name)) : value]));
  if (!isObject(state.where)) throw new Error('The filters must be like {"region": ["north"]}.');
  if (!isObject(state.period) || !isPeriod(state.period)) throw new Error('The period must be like {"range": {"from": "2026-01-01", "to": "2026-03-31"}, "compare": "previous"}.');
  return state;
};

export const pageOf = (cube, step = "") => addressOfPath(`/studio/cubes/${encodeURIComponent(cube)}${step}`);
export const addressOfPivot = (cube, layout) => pageOf(cube) + toHash({ ...EMPTY, ...layout });
