// Opens links and saved layouts from the time when Perspective drew this page. The node reads their filters.
import { request } from "../../request.js";
import { EMPTY, UnreadableLayoutError } from "./layout.js";
import { RefusedError } from "../query/queries.js";

const decode = (text) => JSON.parse(new TextDecoder().decode(Uint8Array.from(atob(text), (each) => each.charCodeAt(0))));

const linked = (hash) => {
  try {
    return decode(decodeURIComponent(hash.slice("#layout=".length)));
  } catch (error) {
    throw new UnreadableLayoutError(String(error));
  }
};

// Returns the layout of this page for one of Perspective, or for a link with one.
export const converted = async (cube, old) => {
  const { group_by: rows = [], split_by: columns = [], columns: shown = [], sort = [], ...rest } = typeof old === "string" ? linked(old) : old;
  const body = JSON.stringify({ ...rest, group_by: rows, split_by: columns, columns: shown, sort });
  const answer = await request(`/studio/cubes/${encodeURIComponent(cube.name)}/queries`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
  const document = await answer.json();
  if (!answer.ok) throw new RefusedError(document, answer.status);
  const isMeasure = (name) => cube.fields.get(name)?.role === "measure";
  const names = shown.filter((name) => name !== null);
  const isTable = !rows.length && !columns.length;
  const [by, direction = ""] = sort.find(([, how]) => /^(asc|desc)/.test(how) && !how.includes("col")) ?? [null];
  return {
    ...EMPTY,
    rows: isTable ? names.filter((name) => !isMeasure(name)) : rows,
    columns,
    values: names.filter(isMeasure),
    where: document.queries[0].where ?? {},
    sort: by === null ? null : { by: isMeasure(by) ? by : null, at: [], descending: direction.startsWith("desc") },
  };
};
