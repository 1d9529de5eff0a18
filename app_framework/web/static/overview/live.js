// Keeps a part of a page up to date: it runs one load at a time, and another one when the data has changed.
import { Follower } from "../pivot/query/follow.js";

const PACE_MS = 250; // the least time between two reads of new data
const RETRY_MS = 2_000; // until a query is tried again that a node could not answer

export class LiveLoader {
  #running = null;
  #isStale = false;
  #versions = null;

  // `load(signal, hasNewData)` shows the numbers, and returns {layout, versions} for what it has read. `fail(error)` shows an error, and
  // `tellAway(isAway)` whether the node can be reached.
  constructor(cube, place, { load, fail, tellAway }) {
    Object.assign(this, { place, load, fail });
    this.follower = new Follower(cube, ({ away, versions, isBack }) => {
      tellAway(Boolean(away) && !this.follower.isOpen);
      if (!away && (isBack || !versions || Object.entries(versions).some(([node, version]) => !(this.#versions?.[node] >= version)))) this.#refresh();
    });
    this.onVisible = () => this.#isStale && this.#refresh();
    document.addEventListener("visibilitychange", this.onVisible);
  }

  // Loads at once. Old numbers are dimmed meanwhile, unless only newer data is the reason.
  async run(hasNewData = false) {
    clearTimeout(this.later);
    this.#running?.abort();
    const [mine, started] = [(this.#running = new AbortController()), performance.now()];
    this.isBehind ||= hasNewData || this.#isStale;
    this.#isStale = false;
    if (!hasNewData) this.place.setAttribute("aria-busy", "true");
    let pause = null;
    try {
      const { layout, versions } = await this.load(mine.signal, this.isBehind);
      if (mine !== this.#running) return;
      [this.#versions, this.isBehind] = [versions, false];
      this.follower.follow(layout);
    } catch (error) {
      if (mine !== this.#running) return;
      this.#versions = null;
      this.fail(error);
      if (error.isPassing) pause = RETRY_MS;
    }
    this.#running = null;
    this.place.setAttribute("aria-busy", "false");
    if (this.#isStale || pause) this.later = setTimeout(() => this.#refresh(), pause ?? Math.max(PACE_MS, performance.now() - started));
  }

  #refresh() {
    if (this.#running || document.hidden) this.#isStale = true;
    else this.run(true);
  }

  close() {
    clearTimeout(this.later);
    this.#running?.abort();
    this.#running = null;
    this.follower.close();
    document.removeEventListener("visibilitychange", this.onVisible);
  }
}
