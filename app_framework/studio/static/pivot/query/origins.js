// Remembers where the responses of a load came from. Each worker of a server copies the data by itself and counts its own
// versions, so the one that tells of a change may not be the one that is queried next.

/** @typedef {{state: string | null, sentAt: number, ageMs: number}} Origin */

/** @type {WeakMap<AbortSignal, Origin[]>} */
const bySignal = new WeakMap();

// The parameter of `Accept` that requests the two headers.
export const WITH_STATE = "; state=true";

// The signal of a load stands for all its requests.
export const listOrigins = (signal) => bySignal.get(signal) ?? [];

export const addOrigins = (signal, origins) => {
  if (signal) bySignal.set(signal, [...listOrigins(signal), ...origins]);
};

export const readOrigin = ({ headers }, sentAt) => ({ state: headers.get("X-State"), sentAt, ageMs: Number(headers.get("X-Source-Age") ?? Infinity) * 1000 });

// Whether the versions of some responses can be compared with those of a WebSocket.
export const haveState = (origins, state) => origins.length > 0 && origins.every((origin) => origin.state === state);

// Whether some responses have all that a WebSocket had when it sent a message. Another worker has it once it has read the sources again.
export const areLaterThan = (origins, { state, receivedAt }) => origins.length > 0 && origins.every((origin) => origin.sentAt - (origin.state === state ? 0 : origin.ageMs) >= receivedAt);
