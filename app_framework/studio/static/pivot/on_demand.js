// Loads a script when it is first needed. Unlike with a bare `import`, a failed load is tried again at the next use.
import { request } from "../request.js";

class NotLoadedError extends Error {}

const scripts = new Map();
let retries = 0;

// Many browsers remember a failed address until a reload. The request lets the reader log in again first.
const importAgain = async (address) => {
  const response = await request(address, { method: "HEAD" }).catch(() => null);
  if (!response || response.status >= 500) throw Object.assign(new NotLoadedError("The node cannot be reached."), { isPassing: true });
  retries += 1;
  return import(`${address}?retry=${retries}`).catch((cause) => {
    throw new NotLoadedError("A part of this page could not be loaded. Reload the page.", { cause });
  });
};

// Returns the exports of a script. `path` is that below /assets, such as "pivot/drill/rows.js".
export const loadScript = (path) => {
  if (!scripts.has(path)) {
    const address = new URL(`../${path}`, import.meta.url).href;
    const loading = import(address).catch(() => importAgain(address));
    loading.catch(() => scripts.delete(path));
    scripts.set(path, loading);
  }
  return scripts.get(path);
};

// Shows the failed loads that no caller catches, so that no click goes unanswered.
export const reportFailedLoads = (showError) => addEventListener("unhandledrejection", (event) => {
  if (!(event.reason instanceof NotLoadedError)) return;
  event.preventDefault();
  showError(event.reason.message);
});
