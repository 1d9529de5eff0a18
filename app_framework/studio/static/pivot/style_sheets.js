// Loads the style sheets of dialogs when they are first needed, so that the table does not wait for them.
import { addressOfPath } from "../request.js";
import { el } from "./dom.js";

/** @type {Map<string, Promise<unknown>>} */
const loading = new Map();

/** @param {string} path the file, from this folder */
export const loadStyles = (path) => {
  const href = addressOfPath(`/assets/pivot/${path}`);
  const load = (resolve) => {
    const onerror = () => resolve(loading.delete(path)); // the next dialog tries again
    document.head.append(el("link", { rel: "stylesheet", href, onload: resolve, onerror }));
  };
  if (!loading.has(path)) loading.set(path, new Promise(load));
  return loading.get(path);
};
