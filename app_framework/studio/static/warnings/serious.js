// The warnings of opened files on pages that show several cubes. The pages of a cube have the rest, and the button to accept one.
import { el } from "../pivot/dom.js";
import { drawWarnings, readWarnings } from "./list.js";

// Returns an element that gets the warnings of a cube, without its notes and files. `prefix` begins each of them.
export const drawSeriousWarnings = (cube, prefix = "") => {
  const place = el("div", { "data-testid": "warnings", "aria-busy": "true" });
  const fill = async () => {
    const { warnings, counted, headlines = {} } = cube.has_warnings ? await readWarnings(cube.name) : { warnings: [], counted: "", headlines: {} };
    const serious = warnings.filter((warning) => !warning.is_minor).map(({ text, kind, effect }) => ({ text: kind ? text : prefix + text, kind, effect }));
    const prefixed = Object.fromEntries(Object.entries(headlines).map(([kind, headline]) => [kind, prefix + headline]));
    if (serious.length) place.append(drawWarnings(cube.name, { warnings: serious, files: [], headlines: prefixed, counted: counted && prefix + counted }));
    place.setAttribute("aria-busy", "false");
  };
  fill();
  return place;
};
