// Sends the three changes of the cluster page; without it the page still reads.
import { request } from "./request.js";
import { keepTrue, refresh, say } from "./live.js";

const outcome = document.querySelector("[data-outcome]");
const form = document.querySelector("[data-register]");

const change = async (what, body) => {
  say(outcome, "Working…", true);
  try {
    const answer = await request(`/api/cluster/${what}`, { method: "POST", body: JSON.stringify(body) });
    const told = await answer.json();
    const done = { registered: "has joined the cluster.", deregistered: "has left the cluster.", stop_sent: "is stopping." };
    say(outcome, answer.ok ? `${told.node._id} ${done[told.status]}` : told.detail, answer.ok);
    await refresh();
    return answer.ok;
  } catch {
    say(outcome, "The node did not respond. Check the list above before you try again.");
    return false;
  }
};

document.addEventListener("click", (event) => {
  const button = event.target.closest("[data-change]");
  if (button && window.confirm(button.dataset.question)) {
    change(button.dataset.change, { [button.dataset.field]: button.dataset.node });
  }
});

if (form) {
  form.hidden = false;
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const button = form.querySelector("button");
    button.disabled = true;
    if (await change("register", { url: form.elements.url.value.trim() })) form.reset();
    button.disabled = false;
  });
}

keepTrue();
