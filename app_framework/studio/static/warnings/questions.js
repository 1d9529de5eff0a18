// The buttons of the page that asks about the files instead of showing figures.
import { copyText } from "../pivot/dom.js";
import { changeWarnings } from "./list.js";

const place = /** @type {HTMLElement} */ (document.querySelector("[data-questions]"));

/** @param {HTMLButtonElement} button */
const choose = async (button) => {
  const { accept, copy } = button.dataset;
  if (accept) {
    await changeWarnings(place.dataset.questions, "acceptWarnings", [accept]);
    location.reload();
  } else {
    await copyText(copy);
    for (const other of place.querySelectorAll("[data-copy]")) other.textContent = other === button ? "Copied" : "Copy";
  }
};

for (const button of place.querySelectorAll("button")) {
  const problem = /** @type {HTMLElement} */ (button.closest(".question")?.querySelector(".refusal"));
  button.addEventListener("click", () => choose(button).catch((error) => Object.assign(problem, { hidden: false, textContent: error.message })));
}
