// Reads and writes the state of an overview or a dashboard as the part of an address after its `#`.
import { MASTER } from "../pivot/model/branches.js";
import { EMPTY, toHash } from "../pivot/model/layout.js";
import { isPeriod } from "../pivot/period/period.js";
import { addressOfPath } from "../request.js";

export const COMPARED = { compare: "previous" }; // the period until the reader chooses one

export const isObject = (value) => typeof value === "object" && value !== null && !Array.isArray(value);

// Each part is JSON, except that a branch is written as in a pivot table. Parts with their default values are left out.
export const writeState = (state, defaults) => {
  const parts = Object.keys(defaults).filter((name) => JSON.stringify(state[name]) !== JSON.stringify(defaults[name])).map((name) => [name, name === "branch" ? state.branch : JSON.stringify(state[name])]);
  return `#${new URLSearchParams(parts)}`;
};

const readBranch = (parts) => (parts.get("branch") === MASTER ? null : parts.get("branch") || null);

// Addresses of the API name a branch before the #. Moves it into the state, unless that has its own.
export const adoptBranch = () => {
  const search = new URLSearchParams(location.search);
  if (!search.has("branch")) return;
  const state = new URLSearchParams(location.hash.slice(1));
  const added = state.has("branch") ? [] : [new URLSearchParams({ branch: search.get("branch") })];
  history.replaceState(null, "", `${location.pathname}#${[location.hash.slice(1), ...added].filter(Boolean).join("&")}`);
};

// Throws an error if the address is damaged.
export const readState = (hash, defaults) => {
  const parts = new URLSearchParams(hash.slice(1));
  const read = (name) => (name === "branch" ? readBranch(parts) : JSON.parse(parts.get(name)));
  const state = Object.fromEntries(Object.entries(defaults).map(([name, value]) => [name, parts.has(name) ? read(name) : value]));
  if (!isObject(state.where)) throw new Error('The filters must be like {"region": ["north"]}.');
  if (!isObject(state.period) || !isPeriod(state.period)) throw new Error('The period must be like {"range": {"from": "2026-01-01", "to": "2026-03-31"}, "compare": "previous"}.');
  return state;
};

export const pageOf = (cube, step = "") => addressOfPath(`/studio/cubes/${encodeURIComponent(cube)}${step}`);
export const addressOfPivot = (cube, layout) => pageOf(cube) + toHash({ ...EMPTY, ...layout });
