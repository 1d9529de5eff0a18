// The editor of a document and of a merged draft: checks the JSON, and never replaces a version that was not read.
import { addressOfPath, request } from "./request.js";

const form = document.querySelector("[data-editor]");
const outcome = document.querySelector("[data-outcome]");
const text = form.elements.text;
const saved = { text: text.value };

const say = (words, good = false, link = "") => {
  outcome.textContent = words;
  outcome.classList.toggle("good", good);
  outcome.hidden = !words;
  if (link) {
    const anchor = document.createElement("a");
    anchor.href = link;
    anchor.textContent = "Open the current version in a new tab";
    anchor.target = "_blank";
    outcome.append(" ", anchor, ".");
  }
};

// Browsers say what is wrong with a JSON text, but not always where. This returns the position of the first mistake.
const mistakeAt = (source) => {
  const token = (pattern) => {
    pattern.lastIndex = at;
    if (!pattern.test(source)) throw new RangeError(`${at}`);
    at = pattern.lastIndex;
  };
  const space = /\s*/y;
  const list = (open, close, entry) => {
    token(open);
    for (let first = true; source[at] !== close; first = false) {
      if (!first) token(/,\s*/y);
      entry();
    }
    at += 1;
  };
  const text = /"(?:[^"\\\u0000-\u001f]|\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4}))*"/y;
  const value = () => {
    if (source[at] === "{") list(/\{\s*/y, "}", () => (token(text), token(/\s*:\s*/y), value()));
    else if (source[at] === "[") list(/\[\s*/y, "]", value);
    else token(source[at] === '"' ? text : /(?:true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)(?![\w.])/y);
    token(space);
  };
  let at = 0;
  try {
    token(space);
    value();
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
  }
  return at;
};

const mistake = () => {
  try {
    const value = JSON.parse(text.value);
    return value !== null && typeof value === "object" && !Array.isArray(value) ? "" : "A document is a JSON object: {…}";
  } catch {
    const before = text.value.slice(0, mistakeAt(text.value)).split("\n");
    return `Invalid JSON at line ${before.length}, column ${before.at(-1).length + 1}.`;
  }
};

const address = () => {
  const id = (form.elements.id ? form.elements.id.value.trim() : form.dataset.id).split("/").map(encodeURIComponent).join("/");
  const database = encodeURIComponent(form.dataset.database);
  const kind = form.dataset.editor === "draft" ? `conflicts/${id}/resolve` : `docs/${id}`;
  return { api: `/databases/${database}/${kind}`, page: `/studio/databases/${database}/docs/` };
};

const send = async (method, body) => {
  const headers = form.dataset.vector ? { "If-Match": `"${form.dataset.vector}"` } : {};
  const { api, page } = address();
  say("Saving…", true);
  try {
    const answer = await request(api, { method, body, headers });
    const told = await answer.json();
    if (!answer.ok) {
      const changed = told.code === "CONCURRENCY" || told.code === "CONFLICT";
      say(changed ? "Someone else has changed this document in the meantime. Nothing was saved." : told.detail, false, changed ? location.href : "");
      return;
    }
    saved.text = text.value;
    const id = told["@id"].split("/").map(encodeURIComponent).join("/");
    location.assign(addressOfPath(method === "DELETE" ? `/studio/databases/${encodeURIComponent(form.dataset.database)}` : page + id));
  } catch {
    say("The node did not respond. Your text is still here; try again.");
  }
};

form.addEventListener("submit", (event) => {
  event.preventDefault();
  const words = mistake();
  if (words) return say(words);
  const isNew = form.dataset.editor === "new";
  send(isNew || form.dataset.editor === "draft" ? "POST" : "PUT", text.value);
});
text.addEventListener("input", () => say(mistake()));
text.addEventListener("keydown", (event) => {
  if ((event.ctrlKey || event.metaKey) && event.key === "s") {
    event.preventDefault();
    form.requestSubmit();
  }
});
document.addEventListener("click", (event) => {
  const button = event.target.closest("[data-delete], [data-use]");
  if (button?.dataset.delete && window.confirm(`Delete ${form.dataset.id} on all nodes?`)) send("DELETE");
  if (button?.dataset.use) {
    text.value = document.getElementById(button.dataset.use).textContent;
    say(mistake());
    text.focus();
  }
});
window.addEventListener("beforeunload", (event) => {
  if (text.value !== saved.text) event.preventDefault();
});
for (const button of document.querySelectorAll("[data-needs-script]")) button.hidden = false;
