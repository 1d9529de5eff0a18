// Remembers which news a load has to include, and where its responses came from. The node or the worker that tells of a
// change may not be the one that is queried next.

/** @typedef {{process?: string, state?: string, isPartial: boolean, versions: Record<string, number>, branch: string, receivedAt: number}} News */
/** @typedef {{state: string | null, process: string | null, waitMs: number}} Origin */
/** @typedef {{news: News | null, origins: Origin[], isPartial?: boolean}} Load */

/** @type {WeakMap<AbortSignal, Load>} */
const loads = new WeakMap();

// Those that have responded, and count their own versions.
export const processes = new Set();
export const hasWorkers = (cube) => cube.has_workers || processes.size > 1;

// The signal of a load stands for all its requests.
export const findLoad = (signal) => {
  const load = loads.get(signal) ?? { news: null, origins: [] };
  if (signal) loads.set(signal, load);
  return load;
};

// Returns the parameters of `Accept` that send the news of a load, and request the headers of an origin.
export const writeParameters = (signal) => {
  const { news } = findLoad(signal);
  const sent = news && { process: news.process, versions: news.versions, age: Math.floor(performance.now() - news.receivedAt) / 1000 };
  return `${signal ? "; state=true" : ""}${sent ? `; signal=${encodeURIComponent(JSON.stringify(sent))}` : ""}`;
};

export const addOrigin = (signal, { headers }) => {
  const process = headers.get("X-Process");
  if (process) processes.add(process);
  findLoad(signal).origins.push({ state: headers.get("X-State"), process, waitMs: 1000 * Number(headers.get("X-Signal-Wait") ?? 1) });
};

// Notes whether a load has results with a warning, and returns them.
export const noteWarnings = (signal, results) => {
  findLoad(signal).isPartial ||= results.some(({ partial }) => partial);
  return results;
};
