// Sends the changes of the page with all databases; without it the page still reads.
import { request } from "./request.js";
import { keepTrue, refresh, say } from "./live.js";

const outcome = document.querySelector("[data-outcome]");
const form = document.querySelector("[data-create]");

const send = async (method, address, body, done) => {
  say(outcome, "Working…", true);
  try {
    const answer = await request(address, { method, body: body && JSON.stringify(body) });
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
  const button = event.target.closest("[data-remove], [data-delete]");
  if (!button) return;
  const name = button.dataset.database;
  const address = `/databases/${encodeURIComponent(name)}`;
  if (button.dataset.remove) {
    const node = button.dataset.remove;
    if (window.confirm(`Remove ${node} from ${name}? Its copy is deleted once the other nodes have all its changes.`)) {
      send("DELETE", `${address}/nodes?node=${encodeURIComponent(node)}`, null, `${node} does not have ${name} any more.`);
    }
  } else if (window.prompt(`This deletes all documents of ${name} on every node. Type its name to confirm.`) === name) {
    send("DELETE", `${address}?confirm=${encodeURIComponent(name)}`, null, `${name} was deleted.`);
  }
});

document.addEventListener("submit", async (event) => {
  const adding = event.target.closest("[data-add]");
  if (!adding) return;
  event.preventDefault();
  const name = adding.dataset.add;
  const node = adding.elements.node.value;
  adding.elements.node.blur(); // the list refreshes again
  await send("POST", `/databases/${encodeURIComponent(name)}/nodes`, { node }, `${node} copies ${name}.`);
});

if (form) {
  form.hidden = false;
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const button = form.querySelector("button");
    button.disabled = true;
    const name = form.elements.name.value.trim();
    const body = { name, replicationFactor: Number(form.elements.copies.value) || undefined };
    if (await send("POST", "/databases", body, `${name} was created.`)) form.reset();
    button.disabled = false;
  });
}

keepTrue();
