// Watches the loads of one part of a page: whether the last one has the news of a WebSocket, and whether one hangs.
import { say } from "../model/language.js";
import { findLoad } from "./origins.js";
import { RefusedError } from "./queries.js";

const CATCH_UP_MS = 1_000;
const CATCH_UP_MAX_MS = 256_000;
const POLL_MAX_MS = 32_000; // between two loads, while the WebSocket cannot tell when a result has changed
const SLOW_MS = 10_000; // from then on, the numbers that a reload is to replace do not look live
const TIMEOUT_MIN_MS = 30_000;

const differ = (one, other) => Boolean(one && other) && one !== other;
const hasCaughtUp = ({ origins }) => origins.every(({ waitMs }) => waitMs === 0);

export class Reloads {
  /** @type {(import("./origins.js").Load & {versions: Record<string, number>}) | null} */
  #last = null;
  #tries = 0;
  #lastMs = 0;

  constructor(cube) {
    this.cube = cube;
  }

  // Returns the result of `load()`, whose requests have the signal of `controller` and ask for some `news`.
  // A request on a silent connection never ends. So a quiet load, which the reader cannot see or cancel, has a time limit.
  async run(controller, load, { news, isQuiet, showSlow }) {
    const { signal } = controller;
    const started = performance.now();
    const queryMs = 1000 * (this.cube.limits?.timeout ?? 0);
    findLoad(signal).news = news;
    const slow = setTimeout(() => signal.aborted || showSlow(), SLOW_MS);
    let timeout = 0;
    const expiry = new Promise((_, reject) => {
      const expire = () => {
        reject(new RefusedError({ detail: say("The node cannot be reached."), retryable: true }, 0));
        controller.abort();
      };
      if (isQuiet || queryMs) timeout = setTimeout(expire, Math.min(Math.max(TIMEOUT_MIN_MS, 2 * queryMs, 1.5 * this.#lastMs), 2 ** 30));
    });
    try {
      return await Promise.race([expiry, load()]);
    } finally {
      clearTimeout(slow);
      clearTimeout(timeout);
      this.#lastMs = performance.now() - started;
    }
  }

  // Notes the load whose numbers are shown, with the oldest versions that it has read.
  note(signal, versions) {
    this.#last = { ...findLoad(signal), versions };
  }

  // Notes that no numbers are shown.
  forget() {
    this.#last = null;
  }

  // Whether the last load may be older than some news.
  lacks(news) {
    const last = this.#last;
    if (!last) return true;
    const areComparable = !last.origins.some(({ state, process }) => differ(state, news.state) || differ(process, news.process));
    // A process that is behind cannot tell of the changes that others have, so a result from another one may be old at any time.
    // And no process tells when the warning of another one has gone.
    if (last.news === news && hasCaughtUp(last)) return Boolean(news.isPartial || last.isPartial) && !areComparable;
    return !areComparable || Object.entries(news.versions).some(([node, version]) => !(last.versions[node] >= version));
  }

  // Returns the time after a load until the next one; null if it has the news. A worker may be unable to read its source now.
  findPauseMs(news) {
    const last = this.#last;
    const isLacking = Boolean(news) && this.lacks(news);
    if (!isLacking || !last || last.news !== news) {
      this.#tries = 0;
      return isLacking ? 0 : null;
    }
    const maxMs = hasCaughtUp(last) ? POLL_MAX_MS : CATCH_UP_MAX_MS;
    return Math.max(Math.min(CATCH_UP_MS * 2 ** this.#tries++, maxMs), ...last.origins.map(({ waitMs }) => waitMs));
  }
}
