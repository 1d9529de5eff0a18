// Adds, deletes and repeats tasks; without it the page still reads.
import { request } from "./request.js";
import { keepTrue, refresh, say } from "./live.js";

const outcome = document.querySelector("[data-outcome]");
const form = document.querySelector("[data-create]");

const send = async (method, path, body, done) => {
  say(outcome, "Working…", true);
  try {
    const answer = await request(`/databases/${encodeURIComponent(form.dataset.create)}/tasks/${path}`, {
      method,
      body: body && JSON.stringify(body),
    });
    const told = await answer.json();
    say(outcome, answer.ok ? done : told.detail, answer.ok);
    await refresh();
    return answer.ok;
  } catch {
    say(outcome, "The node did not respond. Check the list above before you try again.");
    return false;
  }
};

document.addEventListener("click", (event) => {
  const button = event.target.closest("[data-delete], [data-again]");
  if (!button) return;
  const name = button.dataset.delete ?? button.dataset.again;
  const path = encodeURIComponent(name);
  if (button.dataset.again) {
    send("POST", `${path}/undelivered`, null, `${name} sends the refused documents again.`);
  } else if (window.confirm(`Delete ${name}? Documents it has already sent are not deleted.`)) {
    send("DELETE", path, null, `${name} was deleted.`);
  }
});

if (form) {
  const fields = form.elements;
  const showFields = () => {
    for (const field of form.querySelectorAll("[data-for]")) {
      field.hidden = !field.dataset.for.split(" ").includes(fields.kind.value);
      field.querySelector("input").disabled = field.hidden; // a hidden field is not required
    }
    fields.collection.required = fields.kind.value === "table";
  };
  fields.kind.addEventListener("change", showFields);
  showFields();
  form.hidden = false;
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const url = fields.url.value.trim();
    const to = { to: url, database: fields.database.value.trim() };
    if (fields.token.value) to.token = fields.token.value;
    const bodies = { replicate: { replicate: to }, webhook: { webhook: { url } }, table: { table: { name: fields.table.value } } };
    const body = bodies[fields.kind.value];
    const collection = fields.collection.value.trim();
    if (collection) body.collection = collection;
    const button = form.querySelector("button");
    button.disabled = true;
    const name = fields.name.value.trim();
    if (await send("PUT", encodeURIComponent(name), body, `${name} was started.`)) form.reset();
    showFields();
    button.disabled = false;
  });
}

keepTrue();
