// Shows the saved views of each cube on the start page.
import { addressOfPath, request } from "../request.js";
import { el } from "./dom.js";
import { listViews } from "./views/views.js";

const places = new Map([...document.querySelectorAll("[data-views]")].map((place) => [place.dataset.views, place]));
const answer = places.size ? await request("/studio/views?format=json") : { ok: false };
const views = answer.ok ? await listViews(await answer.json(), [...places.keys()]) : [];
for (const { name, cube, layout, old } of views) {
  if (old) continue; // the page of the cube converts it
  const address = `/studio/cubes/${encodeURIComponent(cube)}${layout}&view=${encodeURIComponent(name)}`;
  places.get(cube).append(el("li", {}, el("a", { href: addressOfPath(address) }, name)));
  places.get(cube).hidden = false;
}
