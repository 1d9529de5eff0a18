// Loads a page again when a notebook has changed the model, and tells the notebook whether its node still answers.

const AGAIN_MS = 1000;
const FAILURES_MAX = 3; // in a row; a closed node never comes back

const revision = Number(document.querySelector("[data-revision]")?.getAttribute("data-revision"));

/** @type {MessagePort | undefined} */
let notebook;
addEventListener("message", ({ source, data, ports }) => {
  if (source !== parent || data !== "app-framework") return;
  [notebook] = ports;
  notebook?.postMessage(true);
});

let failures = 0;
const checkModel = async () => {
  try {
    if (!document.hidden) {
      const newest = await (await fetch("/studio/revision")).json();
      failures = 0;
      if (newest.revision > revision && !document.querySelector("dialog[open]")) return location.reload();
    }
  } catch {
    failures += 1;
  }
  return failures < FAILURES_MAX ? setTimeout(checkModel, AGAIN_MS) : notebook?.postMessage(false);
};
setTimeout(checkModel, AGAIN_MS);
