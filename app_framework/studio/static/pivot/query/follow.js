// Tells when the data behind an answer has changed, and when the node is away and there again.
//
// The page follows one small query with the filters of its layout. Each message about a newer version is a reason to
// ask for the whole table again.

import { listBranchLevels } from "../model/branches.js";
import { addressOfPath, openSocket } from "../../request.js";
import { cubeFor } from "../model/fields.js";
import { toJson } from "./queries.js";
import { scopeOf } from "./scope.js";

const RETRY_MS = [250, 500, 1000, 2000, 5000];
const PATIENCE_MS = 300; // until other filters are followed: the node answers the next table first

export class Follower {
  // `told` gets {versions}, {problem} or {away: true}.
  constructor(cube, told) {
    Object.assign(this, { cube, told, tries: 0, query: null, isOpen: false });
    this.#connect();
    addEventListener("pagehide", () => this.socket?.close());
    addEventListener("pageshow", ({ persisted }) => persisted && this.socket && this.#connect());
  }

  close() {
    clearTimeout(this.retry);
    clearTimeout(this.later);
    const { socket } = this;
    this.socket = null;
    socket.close();
  }

  follow(layout) {
    const cube = cubeFor(this.cube, layout);
    // Any measure tells about a commit, and a count does so with the least work. A comparison reads rows outside of the filters.
    const { name } = cube.measures.find(({ kind }) => kind === "count") ?? cube.measures[0];
    const levels = listBranchLevels(layout);
    const scope = scopeOf({ ...layout, rows: levels, columns: [], values: [], having: {}, only: [] }, cube);
    const query = { measures: [name], ...(levels.length ? { levels } : {}), ...scope, ...(layout.partial ? { unavailable: "partial" } : {}) };
    if (layout.period?.compare && scope.where) {
      const { where, ...others } = query;
      return this.#follow(toJson({ ...others, measures: [name, "of the period"], define: { ...scope.define, "of the period": { filter: name, where } } }, cube));
    }
    return this.#follow(toJson(query, cube));
  }

  #follow(text) {
    if (text === this.query) return;
    this.query = text;
    clearTimeout(this.later);
    this.later = setTimeout(() => this.isOpen && this.#register(), PATIENCE_MS);
  }

  #connect() {
    clearTimeout(this.retry);
    const address = new URL(addressOfPath(`/cubes/${encodeURIComponent(this.cube.name)}/stream`), location.href.replace(/^http/, "ws"));
    const socket = (this.socket = openSocket(address));
    socket.onopen = () => {
      this.isOpen = true;
      this.id = 0;
      if (this.query) this.#register();
    };
    socket.onmessage = ({ data }) => this.#take(JSON.parse(data));
    socket.onclose = ({ code, reason }) => {
      if (socket !== this.socket) return;
      const wasOpen = this.isOpen;
      this.isOpen = false;
      if (code === 1013 || wasOpen || this.tries) this.told({ away: true, reason });
      this.retry = setTimeout(() => this.#connect(), RETRY_MS[Math.min(this.tries, RETRY_MS.length - 1)]);
      this.tries += 1;
    };
  }

  #register() {
    if (this.id) this.#say({ type: "stop", id: String(this.id) });
    this.id += 1;
    this.socket.send(`{"type": "register", "id": "${this.id}", "query": ${this.query}}`); // parsing it would round long numbers
  }

  #say(message) {
    this.socket.send(JSON.stringify(message));
  }

  #take(message) {
    if (message.id !== String(this.id) || message.type === "stopped") return;
    const isBack = this.tries > 0;
    this.tries = 0;
    const before = this.read;
    this.read = { id: this.id, count: Object.keys(message.versions ?? {}).length };
    const hasLostBranch = before?.id === this.id && this.read.count < before.count; // which leaves no newer version
    if (message.type === "problem") this.told({ problem: message.problem, isBack });
    else if (message.type === "view" && this.#hasMoved([message.periods, message.missing])) this.told({ isBack: true });
    else this.told({ versions: message.versions, isBack: isBack || hasLostBranch });
  }

  // Relative periods move on at midnight, and marks come and go, without a newer version.
  #hasMoved(periods) {
    const before = this.days;
    this.days = { query: this.query, periods: JSON.stringify(periods) };
    return before?.query === this.query && before.periods !== this.days.periods;
  }
}
