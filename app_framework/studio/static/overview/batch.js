// Sends several queries to a cube in one request.
import { RefusedError, areOfOneVersion, listVersioned, toJson } from "../pivot/query/queries.js";
import { request } from "../request.js";

const SAME_VERSION_TRIES = 3;

const send = async (queries, signal) => {
  const body = `[${queries.join(",")}]`;
  const headers = { "Content-Type": "application/json", Accept: "application/json; numbers=text" };
  const answer = await request("/cubes/query", { method: "POST", headers, body, signal }).catch((error) => {
    throw error.name === "AbortError" ? error : new RefusedError({ detail: "The node cannot be reached.", retryable: true }, 0);
  });
  if (!answer.ok) throw new RefusedError(await answer.json().catch(() => ({})), answer.status);
  return (await answer.json()).map((each) => (each.rows ? each : new RefusedError(each, each.status)));
};

// Returns the answer to each {cube, query}, or a `RefusedError` in its place. All answers are of one version of the data.
// `known` keeps the last answers: a click on a member does not change the list that it is in, so that is not read again.
export const askAll = async (queries, signal, known = new Map()) => {
  const write = (more) => queries.map(({ cube, query }) => toJson({ cube: cube.name, ...query, ...more }, cube));
  const keys = write({});
  let texts = keys;
  for (let tries = 0; tries < SAME_VERSION_TRIES; tries += 1) {
    const kept = keys.map((key) => (tries ? undefined : known.get(key)));
    const fresh = kept.every(Boolean) ? [] : await send(texts.filter((_, at) => !kept[at]), signal);
    const answers = kept.map((answer) => answer ?? fresh.shift());
    const found = listVersioned(answers);
    if (areOfOneVersion(found)) {
      known.clear();
      // A relative period moves on at midnight, without a new version.
      answers.forEach((answer, at) => answer.rows && !answer.periods && known.set(keys[at], answer));
      return answers;
    }
    texts = found[0].partial || kept.some(Boolean) || queries[0].cube.has_workers ? keys : write({ version: found[0].versions });
  }
  throw new RefusedError({ detail: "The data changes faster than it can be read.", retryable: true }, 0);
};
