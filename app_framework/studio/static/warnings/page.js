// Shows the warnings of opened files above the numbers of a page.
import { drawWarnings, readWarnings } from "./list.js";

const place = /** @type {HTMLElement} */ (document.querySelector("[data-warnings]"));
let latest = 0; // the number of the last request, whose response is the one to show

const show = async () => {
  const own = ++latest;
  const found = await readWarnings(place.getAttribute("data-warnings"));
  if (own !== latest) return;
  place.replaceChildren(drawWarnings(found));
  place.setAttribute("aria-busy", "false");
};
addEventListener("modelchange", show);
show();
