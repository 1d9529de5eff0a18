// Loads a page again when a notebook has changed the model. Tells the notebook whether its node still answers, and
// how high the frame has to be.

const AGAIN_MS = 1000;
const FAILURES_MAX = 3; // in a row; a closed node never comes back
const ROWS_WANTED = 16; // with the total
const HEIGHT_MAX = 1000;

const revision = Number(document.querySelector("[data-revision]")?.getAttribute("data-revision"));

/** @type {MessagePort | undefined} */
let notebook;
addEventListener("message", ({ source, data, ports }) => {
  if (source !== parent || data !== "app-framework") return;
  [notebook] = ports;
  notebook?.postMessage(true);
  askForRoom();
});

// Long headings and many fields take room from the rows. The frame never shrinks, so that the cells below it keep still.
const sheet = document.querySelector(".pivot .sheet");
const askForRoom = () => {
  const [head, row] = ["thead", "tr[data-line]"].map((part) => sheet?.querySelector(part)?.getBoundingClientRect().height);
  if (!sheet || !head || !row || document.querySelector(".chart:not([hidden]), .open-fields")) return;
  const room = Math.min(sheet.clientHeight, innerHeight - sheet.getBoundingClientRect().top - scrollY);
  const missing = Math.min(sheet.scrollHeight, head + ROWS_WANTED * row) - room;
  if (missing >= 1) notebook?.postMessage(Math.min(HEIGHT_MAX, innerHeight + Math.ceil(missing)));
};
if (sheet) {
  new ResizeObserver(askForRoom).observe(sheet);
  new MutationObserver(askForRoom).observe(sheet, { childList: true, subtree: true });
}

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
