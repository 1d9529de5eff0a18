// Loads what an embedded dashboard needs before its numbers. It has no button to reload, so it waits for a node that is away.
import { readDashboard } from "../dashboards/state.js";
import { readCube } from "../overview/cubes.js";
import { retryWhilePassing } from "../overview/live.js";
import { RefusedError } from "../pivot/query/queries.js";
import { addressOfPath, request } from "../request.js";

const TOKEN_TRIES = 3; // while the node is there; the application that issues tokens may be a little later
const LANGUAGES = ["en", "de"];

const unreachable = () => new RefusedError({ detail: "The node cannot be reached.", retryable: true }, 0);

const readJson = async (response) => {
  if (!response.ok) throw new RefusedError(await response.json().catch(() => ({})), response.status);
  return response.json().catch(() => Promise.reject(unreachable()));
};

// These files need no token.
const readFile = async (address) => readJson(await fetch(address).catch(() => Promise.reject(unreachable())));
const readCatalogue = (language) => readFile(addressOfPath(`/assets/embed/texts/${language}.json`));

// Returns the entries of a locale's language, or the English ones.
export const loadCatalogue = (locale) => {
  // A browser keeps the files beside this script, so most dashboards open without this request.
  if (!locale) return retryWhilePassing(() => readFile(new URL("texts/en.json", import.meta.url)), () => {});
  const { language } = new Intl.Locale(locale);
  return retryWhilePassing(() => readCatalogue(LANGUAGES.includes(language) ? language : "en"), () => {});
};

// Returns a dashboard as it is `saved`, the `views` of its cards, and the promise of each of its `cubes`.
export const loadDashboard = async (name, tellAway) => {
  let tokenFailures = 0;
  const explain = async (error) => {
    if (error.name !== "TokenError") throw unreachable();
    await readCatalogue("en"); // which fails too if the node is away
    tokenFailures += 1;
    throw tokenFailures < TOKEN_TRIES ? unreachable() : error;
  };
  const read = async () => readJson(await request(`/embed/dashboard?${new URLSearchParams({ name })}`).catch(explain));
  const { layout, views } = await retryWhilePassing(read, tellAway);
  const saved = readDashboard(layout);
  const cubes = new Map([...new Set(saved.cards.map(({ cube }) => cube))].map((cube) => [cube, retryWhilePassing(() => readCube(cube), tellAway)]));
  const settled = Promise.allSettled(cubes.values());
  const listCubes = async () => (await settled).flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
  return { name, saved, views, cubes, listCubes };
};
