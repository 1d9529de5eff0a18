// Keeps a page true while it is looked at: the node renders it, and this takes over the parts that have changed.
import { request } from "./request.js";

const REFRESH_MS = 1500;
const PATIENCE_MS = 5000;

const freshness = document.querySelector("[data-freshness]");
const silence = document.querySelector("[data-silence]");
let seenAt = new Date();

const clock = (moment) => moment.toLocaleTimeString();

export const say = (place, text, good = false) => {
  place.textContent = text;
  place.classList.toggle("good", good);
  place.hidden = !text;
};

// Buttons are useless without a script, so the page hides them until there is one.
export const showButtons = () => {
  for (const button of document.querySelectorAll("[data-needs-script]")) button.hidden = false;
};

const take = (html) => {
  const fresh = new DOMParser().parseFromString(html, "text/html");
  for (const part of fresh.querySelectorAll("[data-live]")) {
    const shown = document.querySelector(`[data-live="${part.dataset.live}"]`);
    if (!shown) return location.reload(); // a part that this copy of the page does not have
    if (shown.dataset.source === undefined) shown.dataset.source = shown.innerHTML;
    if (shown.dataset.source === part.innerHTML) continue;
    const open = [...shown.querySelectorAll("details[open]")].map((each) => each.id);
    shown.dataset.source = part.innerHTML;
    shown.className = part.className;
    shown.replaceChildren(...part.childNodes);
    for (const id of open) document.getElementById(id)?.setAttribute("open", "");
  }
  showButtons();
};

export const refresh = async () => {
  try {
    const address = location.origin + location.pathname + location.search;
    const answer = await request(address, { signal: AbortSignal.timeout(PATIENCE_MS), cache: "no-store", isPoll: true });
    if (!answer.ok) throw new Error(`it answers ${answer.status}`);
    take(await answer.text());
    seenAt = new Date();
    say(silence, "");
  } catch (error) {
    const reason = error.message.startsWith("it answers") ? error.message : "it does not respond";
    const shown = `What you see is from ${clock(seenAt)}`;
    say(silence, reason === "it answers 401" ? `Your session has ended. ${shown}.` : `This node is not available (${reason}). ${shown}; retrying automatically.`);
  }
  say(freshness, `· ${clock(seenAt)}`);
};

export const keepTrue = () => {
  const again = async () => {
    if (!document.hidden && !document.activeElement?.closest("[data-live] select")) await refresh();
    setTimeout(again, REFRESH_MS);
  };
  document.addEventListener("visibilitychange", () => {
    if (!document.hidden) refresh();
  });
  showButtons();
  setTimeout(again, REFRESH_MS);
};
