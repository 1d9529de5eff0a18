// The warnings of opened files on pages that show several cubes. The pages of a cube have the rest, and the button to accept one.
import { el } from "../pivot/dom.js";
import { drawWarnings, readWarnings } from "./list.js";

// Returns an element that gets the warnings of a cube, without its notes and files. `prefix` begins each of them.
export const drawSeriousWarnings = (cube, prefix = "") => {
  const place = el("div", { "data-testid": "warnings", "aria-busy": "true" });
  const fill = async () => {
    const { warnings, counted } = cube.has_warnings ? await readWarnings(cube.name) : { warnings: [], counted: "" };
    const serious = warnings.filter((warning) => !warning.is_minor).map(({ text, effect }) => ({ text: prefix + text, effect }));
    if (serious.length) place.append(drawWarnings(cube.name, { warnings: serious, files: [], counted: counted && prefix + counted }));
    place.setAttribute("aria-busy", "false");
  };
  fill();
  return place;
};
