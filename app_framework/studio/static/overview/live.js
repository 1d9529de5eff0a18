// Keeps a part of a page up to date: it runs one load at a time, and another one when the data has changed.
import { showsBranches } from "../pivot/model/branches.js";
import { Follower } from "../pivot/query/follow.js";

const PACE_MS = 250; // the least time between two reads of new data
const RETRY_MS = 2_000; // until a query is tried again that a node could not answer
// Each worker of a server loads the data by itself, and counts its own versions. The one that tells of a change may not
// be the one that is queried next, so the data is read again after these pauses.
const CATCH_UP_MS = [1_000, 4_000, 16_000, 64_000, 256_000];
const IDLE_STEP = 3; // a stream that has only opened is unlikely to have met a change

// A node has a limit of connections, so the cards that read the same rows share one.
const streams = new Set(); // {cube, key, follower, loaders}

export class LiveLoader {
  #running = null;
  #isStale = false;
  #versions = null;
  #toldVersions = null;

  // `load(signal, hasNewData)` shows the numbers, and returns {layout, versions} for what it has read. `fail(error)` shows an error, and
  // `tellAway(isAway)` whether the node can be reached.
  constructor(cube, place, { load, fail, tellAway }) {
    Object.assign(this, { cube, place, load, fail, tellAway });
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
      this.#follow(layout);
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

  #follow(layout) {
    const { cube } = this;
    const key = JSON.stringify([layout.where, layout.period, layout.define, layout.zone, layout.branch, showsBranches(layout), layout.partial]);
    if (this.stream?.key === key) return;
    let stream = [...streams].find((each) => each.cube === cube && each.key === key);
    if (stream || this.stream?.loaders.size !== 1) {
      this.#leave();
      stream ??= { cube, loaders: new Set(), follower: new Follower(cube, (news) => stream.loaders.forEach((each) => each.#take(news))) };
      this.stream = stream;
      streams.add(stream);
      stream.loaders.add(this);
    }
    this.stream.key = key;
    this.stream.follower.follow(layout);
    // A stream that is open already has told the others about data that came during this load.
    if (stream?.versions) this.#take({ versions: stream.versions });
  }

  #leave() {
    this.stream?.loaders.delete(this);
    if (this.stream?.loaders.size === 0 && streams.delete(this.stream)) this.stream.follower.close();
    this.stream = null;
  }

  #take({ away, versions, isBack }) {
    this.tellAway(Boolean(away) && !this.stream.follower.isOpen);
    if (away) return;
    this.stream.versions = versions;
    const isFirst = this.cube.has_workers && this.step === undefined; // the version of another worker says nothing about the load
    const isRepeated = JSON.stringify(versions) === this.#toldVersions; // a card that joins a stream is told its last news
    this.#toldVersions = JSON.stringify(versions);
    const step = isFirst || isBack || isRepeated ? Math.min(this.step ?? IDLE_STEP, IDLE_STEP) : 0;
    if (this.cube.has_workers && this.step !== 0) this.#catchUp(step);
    if (isFirst || isBack || !versions || Object.entries(versions).some(([node, version]) => !(this.#versions?.[node] >= version))) this.#refresh();
  }

  #catchUp(step) {
    clearTimeout(this.catching);
    this.step = step;
    if (step === CATCH_UP_MS.length) return;
    this.catching = setTimeout(() => {
      this.#refresh();
      this.#catchUp(step + 1);
    }, CATCH_UP_MS[step]);
  }

  #refresh() {
    if (this.#running || document.hidden) this.#isStale = true;
    else this.run(true);
  }

  close() {
    clearTimeout(this.catching);
    clearTimeout(this.later);
    this.#running?.abort();
    this.#running = null;
    this.#leave();
    document.removeEventListener("visibilitychange", this.onVisible);
  }
}
