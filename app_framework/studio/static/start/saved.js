// The lists of saved dashboards and views on the start page.
import { BLANK, describeCards, writeDashboard } from "../dashboards/state.js";
import { pageOf } from "../overview/address.js";
import { el } from "../pivot/dom.js";
import { DASHBOARDS, PRIVATE, fingerprintOf, listViews } from "../pivot/views/views.js";
import { addressOfPath, request } from "../request.js";

const PAGE = "/studio/dashboards";

const drawLink = (href, name, about) => el("li", {}, el("a", { href, title: about }, el("strong", {}, name), el("span", {}, about)));
const drawList = (title, links) => el("section", { class: "saved-links", "aria-label": title }, el("h2", {}, title), el("ul", { class: "links" }, links));
const markPrivate = ({ isShared }, about) => (isShared ? about : `In this browser \u00b7 ${about}`);

const drawDashboard = (dashboard) => {
  const { name, layout, isShared } = dashboard;
  const address = addressOfPath(PAGE) + writeDashboard({ ...BLANK, name, base: isShared ? null : PRIVATE });
  return drawLink(address, name, markPrivate(dashboard, describeCards(layout)));
};

const drawView = (view, caption) => {
  const layout = String(view.layout).replace(/^#?/, "#"); // whatever is stored, it cannot change the path
  const address = `${pageOf(view.cube)}${layout}&view=${encodeURIComponent(view.name)}&base=${fingerprintOf(view)}`;
  return drawLink(address, view.name, markPrivate(view, caption));
};

// Returns the sections with what the reader may open. `captions` has those of the cubes by name.
export const drawSaved = async (captions) => {
  const response = await request(`${PAGE}?format=json`).catch(() => null);
  if (!response?.ok) return [];
  const node = await response.json();
  const sections = [];
  const showProblem = (text = "") => {
    sections.push(el("p", { class: "notice", role: "status" }, text));
  };
  const saved = await listViews(node, [DASHBOARDS, ...node.cubes], showProblem);
  const dashboards = saved.filter(({ cube }) => cube === DASHBOARDS).map(drawDashboard);
  if (!dashboards.length) dashboards.push(drawLink(addressOfPath(PAGE), "Create a dashboard", "Key figures, charts and tables on one page"));
  sections.push(drawList("Dashboards", dashboards));
  const views = saved.filter(({ cube }) => cube !== DASHBOARDS);
  if (views.length) sections.push(drawList("Saved views", views.map((view) => drawView(view, captions.get(view.cube) ?? view.cube))));
  return sections;
};
