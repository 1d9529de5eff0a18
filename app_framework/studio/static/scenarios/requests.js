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

export class Scenario {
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
    return post(`/database/branches/${this.step}/fast-forward`, JSON.stringify({ token }));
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
    return (await this.select("changes", { table }, { token, rows })).token;
  }
}
