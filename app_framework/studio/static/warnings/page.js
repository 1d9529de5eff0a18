// Shows the warnings of opened files above the numbers of a page.
import { drawWarnings, readWarnings } from "./list.js";

const place = /** @type {HTMLElement} */ (document.querySelector("[data-warnings]"));
const cube = place.getAttribute("data-warnings");
let latest = 0; // the number of the last request, whose response is the one to show

const show = async () => {
  const own = ++latest;
  const found = await readWarnings(cube);
  if (own !== latest) return;
  place.replaceChildren(drawWarnings(cube, found, showAfterAccepting));
  place.setAttribute("aria-busy", "false");
};
const showAfterAccepting = async () => {
  await show();
  /** @type {HTMLElement | null} */ (place.querySelector(".warnings > details > summary"))?.focus(); // the button that had the focus is gone
};
addEventListener("modelchange", show);
show();
