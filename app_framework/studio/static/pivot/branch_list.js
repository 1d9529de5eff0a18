// Keeps the branches that a pivot table offers up to date, because programs and other pages create and drop them.
import { request } from "../request.js";
import { refreshOnReturn } from "./returning.js";

// Fills a choice with the branches of a cube, and again when the reader returns or reaches for it. `update` is called then.
// Returns the function that does so at once.
export const offerBranches = (cube, choice, update) => {
  const fill = () => choice.replaceChildren(choice.options[0], ...cube.branches.map((name) => new Option(`Branch: ${name}`, name)));
  const refresh = async () => {
    const response = await request(`/studio/cubes/${encodeURIComponent(cube.name)}?format=json`);
    if (!response.ok) return;
    const { branches, dimensions } = await response.json();
    if (JSON.stringify(branches) === JSON.stringify(cube.branches)) return;
    // The first branch brings the level Branch. It stays after the last one, because the layout may have it.
    if (!cube.branches.length) cube.dimensions = dimensions;
    cube.branches = branches;
    fill();
    update();
  };
  fill();
  choice.addEventListener("pointerenter", refreshOnReturn(refresh));
  return refresh;
};
