// Keeps the branches that a pivot table offers up to date, because programs and other pages create and drop them.
import { request } from "../request.js";
import { refreshOnReturn } from "./returning.js";

// Fills a choice with the branches of a cube, and again when the reader returns or reaches for it. Then `update` is called with
// whether the cube has a new field. Returns the function that does so at once.
export const offerBranches = (cube, choice, update) => {
  const fill = () => choice.replaceChildren(choice.options[0], ...cube.branches.map((name) => new Option(`Branch: ${name}`, name)));
  const refresh = async () => {
    const response = await request(`/studio/cubes/${encodeURIComponent(cube.name)}?format=json`, { isPoll: true });
    if (!response.ok) return;
    const { branches, dimensions } = await response.json();
    // The first branch brings a last dimension, Branch. It stays without branches, because the layout may have its level.
    const last = dimensions.at(-1);
    const isFirst = branches.length > 0 && !cube.dimensions.some(({ hierarchies }) => hierarchies[0]?.id === last.hierarchies[0].id);
    if (!isFirst && JSON.stringify(branches) === JSON.stringify(cube.branches)) return;
    if (isFirst) cube.dimensions.push(last);
    cube.branches = branches;
    fill();
    update(isFirst);
  };
  fill();
  choice.addEventListener("pointerenter", refreshOnReturn(refresh));
  return refresh;
};
