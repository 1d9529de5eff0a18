// Sends tuples to the streams of keyed tables, and keeps the page true while it is looked at.
import { request } from "./request.js";
import { keepTrue, refresh, say } from "./live.js";

const form = document.querySelector("[data-send]");
const outcome = document.querySelector("[data-outcome]");

// A value is sent as it is written, because numbers of a script have fewer digits.
const asJson = (text) => {
  try {
    JSON.parse(text);
    return text;
  } catch {
    return JSON.stringify(text);
  }
};

if (form) {
  const { table, stream, name, value } = form.elements;
  const place = form.querySelector("[data-value]");
  const hasValue = () => stream.value === "UpdateStream";
  const choose = () => (place.hidden = !hasValue());
  form.hidden = false;
  stream.addEventListener("change", choose);
  choose(); // browsers keep the choice when a page is loaded again
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    say(outcome, "Working…", true);
    const fields = `"name":${JSON.stringify(name.value)}${hasValue() ? `,"value":${asJson(value.value)}` : ""}`;
    const missing = `Table ${table.value} has no entry “${name.value}”.`;
    try {
      const address = `/tables/${encodeURIComponent(table.value)}/streams/${stream.value}`;
      const answer = await request(address, { method: "POST", body: `{${fields}}` });
      const text = await answer.text();
      const told = JSON.parse(text);
      if (!answer.ok) say(outcome, told.detail);
      else if (told.name === null) say(outcome, missing); // a stream has a tuple of nulls for that
      else say(outcome, text, true);
      await refresh();
    } catch {
      say(outcome, "The node did not respond. Check the entry before you send it again.");
    }
  });
}

keepTrue();
