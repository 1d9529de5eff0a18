// The node renders the Application pages. This searches while the user types, refreshes, and sends changes to the actuator.
import { refresh, say, showButtons } from "../live.js";
import { request } from "../request.js";

const REFRESH_MS = 3000;
const TYPING_MS = 200;

const outcome = document.querySelector("[data-outcome]");

// One after the other, so that the answer to an earlier search never replaces a later one.
let refreshing = Promise.resolve();
const update = () => {
  refreshing = refreshing.then(refresh);
  return refreshing;
};

/** @param {HTMLFormElement} form */
const searchWhileTyping = (form) => {
  let timer = 0;
  const search = (/** @type {Event} */ event) => {
    event.preventDefault();
    clearTimeout(timer);
    timer = setTimeout(() => {
      const query = new URLSearchParams();
      for (const [name, value] of new FormData(form)) if (value) query.set(name, String(value));
      history.replaceState(null, "", `?${query}`);
      query.set("format", "json");
      document.querySelector("footer a")?.setAttribute("href", `?${query}`);
      update();
    }, TYPING_MS);
  };
  form.addEventListener("input", search);
  form.addEventListener("submit", search);
};

// A refresh would take away the selection or the keyboard's focus, or put another letter's button under the pointer.
const isInUse = () => Boolean(String(getSelection() ?? "") || document.querySelector("[data-live] :is(:focus-visible, button:hover)"));

/** @param {HTMLInputElement} checkbox */
const refreshWhileChecked = (checkbox) => {
  setTimeout(async () => {
    if (checkbox.checked && !document.hidden && !isInUse()) await update();
    refreshWhileChecked(checkbox);
  }, REFRESH_MS);
};

/** @type {(path: string, body: string, done: string) => Promise<void>} */
const post = async (path, body, done) => {
  try {
    const answer = await request(path, { method: "POST", headers: { "Content-Type": "application/json" }, body });
    say(outcome, answer.ok ? done : (await answer.json()).detail, answer.ok);
  } catch {
    say(outcome, "The node did not respond, so the change may not have been made.");
  }
  await update();
};

/** @param {HTMLFormElement} form */
const setLevel = (form) => {
  const fields = new FormData(form);
  const logger = String(fields.get("logger")).trim();
  const configuredLevel = fields.get("level") || null;
  const done = `${logger} ${configuredLevel ? `is set to ${configuredLevel}` : "inherits its level"} until this node restarts.`;
  return post(`${form.dataset.loggers}/${encodeURIComponent(logger)}`, JSON.stringify({ configuredLevel }), done);
};

document.addEventListener("submit", (event) => {
  if (!(event.target instanceof HTMLFormElement && event.target.dataset.loggers)) return;
  event.preventDefault();
  setLevel(event.target);
});

document.addEventListener("click", async ({ target, detail: clicks }) => {
  if (!(target instanceof HTMLButtonElement) || clicks > 1) return; // the second click could hit the next letter
  const { post: path, body = "", done = "", question } = target.dataset;
  if (!path || (question && !confirm(question))) return;
  target.disabled = true;
  await post(path, body, done);
  target.disabled = false;
});

const filters = document.querySelector("[data-filters]");
if (filters instanceof HTMLFormElement) searchWhileTyping(filters);
const follow = document.querySelector("[data-follow]");
if (follow instanceof HTMLInputElement) refreshWhileChecked(follow);
showButtons();
