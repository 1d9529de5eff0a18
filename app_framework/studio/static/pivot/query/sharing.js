// Gathers what the cards of a page request from one cube at the same moment, so that it needs one request.
//
// A card requests some items, such as queries. Items with the same key are merged into one. Sharing is only an attempt:
// a card that it does not serve sends its own request, and gets its own error.
import { findLoad } from "./origins.js";

const GATHER_MS = 5;
export const ITEMS_MAX = 10; // the longest batch of a viewer, and the longest list of periods

/**
 * @typedef {object} Kind
 * @property {(item: any) => string} findKey
 * @property {(items: any[]) => any} merge Returns one item that stands for all with a key.
 * @property {(cube: any, items: any[], signal: AbortSignal) => Promise<any[]>} send Returns the result of each item.
 * @property {(result: any, item: any, merged: any) => any} pick Returns an item's own part of a result, or null if it has to be sent alone.
 */

const listKeys = (callers) => [...new Set(callers.flatMap(({ keys }) => keys))];

// Returns whether one request can include the news of two callers. Only the versions of one process and branch can be compared.
const haveAlikeNews = (...callers) => {
  const [one, other] = callers.map(({ signal }) => findLoad(signal).news);
  return !one || !other || (one.process === other.process && one.branch === other.branch);
};

const mergeNews = (callers) => {
  const all = callers.flatMap(({ signal }) => findLoad(signal).news ?? []).sort((one, other) => other.receivedAt - one.receivedAt);
  const ascending = all.flatMap(({ versions }) => Object.entries(versions)).sort(([, one], [, other]) => one - other);
  return all.length ? { ...all[0], versions: Object.fromEntries(ascending) } : null;
};

// The items of one caller stay together, because another request may reach another worker.
const packCallers = (callers) => {
  const packs = [];
  for (const caller of callers) {
    const pack = packs.find((others) => others[0].cube.name === caller.cube.name && others.every((other) => haveAlikeNews(other, caller)) && listKeys([...others, caller]).length <= ITEMS_MAX);
    if (pack) pack.push(caller);
    else packs.push([caller]);
  }
  return packs;
};

// More requests would not help a node that is away or busy, or that refuses the login.
const concernsAll = ({ name, status, code }) => name === "AbortError" || [0, 401, 429].includes(status) || code === "OVERLOADED";

// Returns a signal that aborts when nobody waits for the response any more.
const joinSignals = (signals) => {
  const joined = new AbortController();
  const check = () => signals.every((signal) => signal?.aborted) && joined.abort();
  for (const signal of signals) signal?.addEventListener("abort", check);
  return joined.signal;
};

// Returns the results of each caller, or null for one that has to send its own request.
const sendPack = async (/** @type {Kind} */ kind, callers) => {
  const keys = listKeys(callers);
  if (callers.length === 1 && keys.length === callers[0].keys.length) return [null];
  const merged = keys.map((key) => kind.merge(callers.flatMap((caller) => caller.items.filter((_, at) => caller.keys[at] === key))));
  const signal = joinSignals(callers.map((caller) => caller.signal));
  findLoad(signal).news = mergeNews(callers);
  const results = await kind.send(callers[0].cube, merged, signal).catch((error) => (concernsAll(error) ? Promise.reject(error) : null));
  return callers.map((caller) => {
    const places = caller.keys.map((key) => keys.indexOf(key));
    const own = results && places.map((place, at) => kind.pick(results[place], caller.items[at], merged[place]));
    if (!own || own.includes(null)) return null;
    findLoad(caller.signal).origins.push(...findLoad(signal).origins);
    return own;
  });
};

// Returns the function that requests some items from a cube. It returns their results, or null if they were not shared.
export const shareRequests = (/** @type {Kind} */ kind) => {
  const waiting = [];
  const flush = () => {
    for (const callers of packCallers(waiting.splice(0).filter(({ signal }) => !signal?.aborted))) {
      const sent = sendPack(kind, callers);
      for (const [at, { resolve, reject }] of callers.entries()) sent.then((results) => resolve(results[at]), reject);
    }
  };
  return (cube, items, signal) => new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    signal?.addEventListener("abort", () => reject(signal.reason));
    waiting.push({ cube, items, keys: items.map(kind.findKey), signal, resolve, reject });
    if (waiting.length === 1) setTimeout(flush, GATHER_MS);
  });
};
