// Sends several queries to a cube in one request.
import { RefusedError, toJson } from "../pivot/query/queries.js";
import { request } from "../request.js";

const SAME_VERSION_TRIES = 3;

const send = async (queries, more, signal) => {
  const body = `[${queries.map(({ cube, query }) => toJson({ cube: cube.name, ...query, ...more }, cube)).join(",")}]`;
  const headers = { "Content-Type": "application/json", Accept: "application/json; numbers=text" };
  const answer = await request("/cubes/query", { method: "POST", headers, body, signal }).catch((error) => {
    throw error.name === "AbortError" ? error : new RefusedError({ detail: "The node cannot be reached.", retryable: true }, 0);
  });
  if (!answer.ok) throw new RefusedError(await answer.json().catch(() => ({})), answer.status);
  return (await answer.json()).map((each) => (each.rows ? each : new RefusedError(each, each.status)));
};

// Returns the answer to each {cube, query}, or a `RefusedError` in its place. All answers are of one version of the data.
export const askAll = async (queries, signal) => {
  let more = {};
  for (let tries = 0; tries < SAME_VERSION_TRIES; tries += 1) {
    const answers = await send(queries, more, signal);
    const found = answers.filter(({ rows }) => rows);
    if (new Set(found.map(({ versions, missing }) => JSON.stringify([Object.entries(versions).sort(), missing]))).size <= 1) return answers;
    more = found[0].partial ? {} : { version: found[0].versions };
  }
  throw new RefusedError({ detail: "The data changes faster than it can be read.", retryable: true }, 0);
};
