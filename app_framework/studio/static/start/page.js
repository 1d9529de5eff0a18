// Completes the start page with the key figures of each cube, and with the saved dashboards and views.
import { refreshOnReturn } from "../pivot/returning.js";
import { CubeFigures } from "./cube_figures.js";
import { drawSaved } from "./saved.js";

const places = [...document.querySelectorAll("[data-item]")];

// A node may have hundreds of cubes, so only those near the screen are queried and followed.
for (const place of places) {
  const figures = new CubeFigures(place.getAttribute("data-item"), place);
  const toggle = (entries) => (entries.at(-1).isIntersecting ? figures.start() : figures.stop());
  new IntersectionObserver(toggle, { rootMargin: "300px" }).observe(place);
}

const captions = new Map(places.map((place) => [place.getAttribute("data-item"), place.getAttribute("data-caption")]));
let sections = [];
const showSaved = async () => {
  const latest = await drawSaved(captions);
  const write = (some) => some.map(({ outerHTML }) => outerHTML).join("");
  // The click that brings the reader back must find its link again.
  if (!latest.length || write(latest) === write(sections)) return;
  for (const section of sections) section.remove();
  sections = latest;
  document.querySelector("aside")?.prepend(...sections);
};
if (places.length) {
  await showSaved();
  refreshOnReturn(showSaved);
}
