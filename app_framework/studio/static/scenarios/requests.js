// The requests of the screens for scenarios. Only `approve` changes master.
import { RefusedError, postText, toJson } from "../pivot/query/queries.js";
import { request } from "../request.js";

/**
 * @typedef {(string | null)[]} Row the values of all columns as texts
 * @typedef {{before: Row | null, after: Row | null}} Edit
 * @typedef {{name: string, type: string, family: string}} Column
 * @typedef {{name: string, key: string[], columns: Column[]}} Table
 */

/** @param {string} method @param {string} path */
const send = async (method, path) => {
  const response = await request(path, { method, cache: "no-store" }).catch(() => {
    throw new RefusedError({ detail: "The node cannot be reached." }, 0);
  });
  if (!response.ok) throw new RefusedError(await response.json().catch(() => ({})), response.status);
  return response.json();
};

/** @param {string} path @param {string} body */
const post = async (path, body) => (await postText(path, body, { signal: undefined })).json();

const pathOf = (cube) => `/cubes/${encodeURIComponent(cube.name)}`;

/** Returns the scenarios, the tables of a cube, and what the user may do with them. */
export const readCatalog = (cube) => send("GET", `/studio${pathOf(cube)}/scenarios`);

/** Returns the names of the cubes that the user sees. */
export const listCubes = async () => (await send("GET", "/studio/cubes?format=json")).cubes.map(({ name }) => name);

export class Scenario {
  /** @type {Set<string>} the tokens of writes that may have been carried out, although no response said so */
  #unconfirmed = new Set();

  /** @param {any} cube @param {string} name */
  constructor(cube, name) {
    this.cube = cube;
    this.name = name;
    this.step = encodeURIComponent(name);
    this.path = `/studio${pathOf(cube)}/scenarios/${this.step}`;
  }

  create() {
    return post(`${pathOf(this.cube)}/branches`, JSON.stringify({ name: this.name, follow: true }));
  }

  drop() {
    return send("DELETE", `${pathOf(this.cube)}/branches/${this.step}`);
  }

  /** @param {string} token that of the review */
  approve(token) {
    return this.#write(token, "approved", () => post(`/database/branches/${this.step}/fast-forward`, JSON.stringify({ token })));
  }

  /** @param {Record<string, string>} page the table and the offset; by default the first rows of all tables */
  review(page = {}) {
    return send("GET", `${this.path}/review?${new URLSearchParams(page)}`);
  }

  /**
   * Sends a request about the rows behind a cell, or about a whole table.
   * @param {"rows" | "preview" | "changes"} route
   * @param {{table: Table, cell?: {query: object, cube: object}}} selection
   * @param {object} fields
   */
  select(route, { table, cell }, fields) {
    const rest = JSON.stringify({ table: table.name, ...fields });
    // The members of a cell may have more digits than JSON.stringify keeps.
    return post(`${this.path}/${route}`, cell ? `{"cell":${toJson(cell.query, cell.cube)},${rest.slice(1)}` : rest);
  }

  /**
   * Makes some edits in one commit, and returns the next token.
   * @param {Table} table @param {string} token @param {Edit[]} rows
   */
  async edit(table, token, rows) {
    return (await this.change({ table }, token, { rows })).token;
  }

  /**
   * Changes selected rows.
   * @param {{table: Table, cell?: {query: object, cube: object}}} selection @param {string} token @param {object} fields
   */
  change(selection, token, fields) {
    return this.#write(token, "saved", () => this.select("changes", selection, { token, ...fields }));
  }

  /**
   * Sends a write. If its response is lost, the node refuses a repetition for its old token, and says that nothing was written.
   * That is not true of the first attempt, and whoever believes it makes the change twice.
   * @param {string} token @param {string} done @param {() => Promise<any>} sendWrite
   */
  async #write(token, done, sendWrite) {
    try {
      return await sendWrite();
    } catch (caught) {
      const error = /** @type {any} */ (caught);
      if (error.code === "CONFLICT" && this.#unconfirmed.has(token)) {
        const message = `Your earlier attempt has probably succeeded, so this one was not ${done}. Check what is shown now before you repeat it.`;
        throw Object.assign(new Error(message), { code: error.code, isRepeated: true });
      }
      const isRefused = error.status >= 400 && error.status < 500;
      if (isRefused) throw error;
      this.#unconfirmed.add(token);
      throw new Error(`${error.message} The change may have been ${done} all the same. Try again to find out.`);
    }
  }
}
