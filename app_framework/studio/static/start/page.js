// Completes the start page with the key figures of each cube, and with the saved dashboards and views.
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
if (places.length) document.querySelector("aside")?.prepend(...(await drawSaved(captions)));
