// Reads the description of a cube with the days on which it has data.
import { fieldsOf } from "../pivot/model/fields.js";
import { RefusedError } from "../pivot/query/queries.js";
import { request } from "../request.js";
import { say } from "../pivot/model/language.js";

export const withFields = (cube) => Object.assign(cube, { fields: fieldsOf(cube) });

export const readCube = async (name, signal) => {
  const answer = await request(`/studio/cubes/${encodeURIComponent(name)}/overview?format=json`, { signal }).catch((error) => {
    throw error.name === "AbortError" ? error : new RefusedError({ detail: say("The node cannot be reached."), retryable: true }, 0);
  });
  const cube = await answer.json().catch(() => null);
  if (!answer.ok || !cube) throw new RefusedError(cube ?? {}, answer.status);
  return withFields(cube);
};

// Relative periods over old data count from its last day, because those until today would be empty.
export const isHistoric = ({ dates, spans }) => Date.now() - Date.parse(spans[dates[0]?.name]?.to) > 31 * 86_400_000;
