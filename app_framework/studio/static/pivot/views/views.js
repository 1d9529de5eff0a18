// Named views of cubes. The node keeps them in its file for views, or else as documents. Without either, this browser does.
import { request } from "../../request.js";

const DATABASE = "Studio";
const COLLECTION = "Views";
export const DASHBOARDS = "*"; // they are stored as the views of a cube with this name
export const nounOf = (cube) => (cube === DASHBOARDS ? "dashboard" : "view");
const FILE = "/studio/views/file";
const json = { "Content-Type": "application/json", Accept: "application/json" };
const idOf = (...names) => ["views", ...names.map((name) => name.replace(/[%/]/g, encodeURIComponent))].join("/");
const addressOf = (cube, name) => `/databases/${DATABASE}/docs/${encodeURIComponent(idOf(cube, name)).replaceAll("%2F", "/")}`;

// Kept by application, because two nodes on one address must not show each other's.
const keyOf = (application, cube) => `app-framework/views/${application}/${cube}`;
const oldKeyOf = (application, cube) => `app-framework/pivot/${application}/${cube}`;
const read = (key) => {
  try {
    return JSON.parse(localStorage.getItem(key)) ?? {};
  } catch {
    return {};
  }
};
const write = (key, views) => (Object.keys(views).length ? localStorage.setItem(key, JSON.stringify(views)) : localStorage.removeItem(key));

// Thrown instead of replacing a view that the reader has not seen.
export class TakenError extends Error {}
export const changedMeanwhile = ({ cube, name }) => new TakenError(`Someone else has changed the ${nounOf(cube)} \u201c${name}\u201d meanwhile.`);

// Returns a short text that tells the versions of a view apart, wherever it is kept: the FNV-1a hash of its layout.
export const fingerprintOf = ({ layout = "" }) => new TextEncoder().encode(layout).reduce((hash, byte) => BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n), 0xcbf29ce484222325n).toString(36);

const ofNode = async (cube) => {
  const body = JSON.stringify({ collection: COLLECTION, ...(cube === null ? {} : { where: { Cube: cube } }), limit: 500 });
  const answer = await request(`/databases/${DATABASE}/query`, { method: "POST", headers: json, body });
  if (answer.status >= 500) throw new Error("The shared views cannot be read now.");
  if (!answer.ok) return []; // this reader may not see them
  return (await answer.json()).results.map(({ Name: name, Cube: of, Layout: layout, "@metadata": { "@change-vector": version } }) => ({ name, cube: of, layout, version, isShared: true }));
};

const ofFile = async () => {
  const answer = await request(FILE, { headers: json });
  if (answer.status >= 500) throw new Error((await answer.json()).detail);
  return answer.ok ? (await answer.json()).map((view) => ({ ...view, isShared: true })) : [];
};
const changeFile = (change) => request(FILE, { method: "POST", headers: json, body: JSON.stringify(change) });

const ofBrowser = (application, cube) => {
  const views = Object.entries(read(keyOf(application, cube))).map(([name, layout]) => ({ name, cube, layout, isShared: false }));
  // Layouts of Perspective, from the time when it drew the page.
  const old = Object.entries(read(oldKeyOf(application, cube))).map(([name, layout]) => ({ name, cube, old: layout, isShared: false }));
  return [...views, ...old.filter(({ name }) => !views.some((view) => view.name === name))];
};

// Returns the views of some cubes by name: {name, cube, layout, isShared}. `layout` is the part of an address after its `#`.
// `told` gets a sentence if the shared ones cannot be read.
export const listViews = async ({ application, has_views: hasViews, has_views_file: hasFile }, cubes, told = () => {}) => {
  const shared = hasFile || hasViews ? await (hasFile ? ofFile() : ofNode(cubes.length === 1 ? cubes[0] : null)).catch(({ message }) => (told(message), [])) : [];
  const all = [...shared.filter(({ cube }) => cubes.includes(cube)), ...cubes.flatMap((cube) => ofBrowser(application, cube))];
  return all.sort((a, b) => a.name.localeCompare(b.name));
};

// Saves a view, and returns it with a sentence about where it is. `known` is the view that it replaces: null if it is a new
// one, undefined if it may replace any.
export const saveView = async (node, { name, cube, layout }, known) => {
  const noun = nounOf(cube);
  const inBrowser = (about) => {
    const key = keyOf(node.application, cube);
    const isTaken = Object.hasOwn(read(key), name) || Object.hasOwn(read(oldKeyOf(node.application, cube)), name);
    if (known === null && isTaken) throw new TakenError(`This browser has a ${noun} \u201c${name}\u201d already.`);
    if (known?.isShared === false && read(key)[name] !== known.layout) throw changedMeanwhile(known); // in another tab
    write(key, { ...read(key), [name]: layout });
    return { name, cube, layout, isShared: false, about };
  };
  if (!(node.keeps_views || node.has_views_file) || known?.isShared === false) return inBrowser(`Only you can see this ${noun}, in this browser.`);
  const send = (method, address, body, headers = {}) => request(address, { method, headers: { ...json, ...headers }, body: JSON.stringify(body) });
  const condition = known === null ? { "If-None-Match": "*" } : known ? { "If-Match": `"${known.version}"` } : {};
  let answer = node.has_views_file ? await changeFile({ cube, name, layout, before: known?.layout, overwrite: known === undefined }) : node.has_views ? null : await send("POST", "/studio/views", {});
  if (!node.has_views_file && (!answer || answer.ok)) answer = await send("PUT", addressOf(cube, name), { Name: name, Cube: cube, Layout: layout, "@metadata": { "@collection": COLLECTION } }, condition);
  const document = await answer.json().catch(() => ({ detail: `it answers ${answer.status}` }));
  if (answer.ok) {
    node.has_views = true;
    return { name, cube, layout, version: document["@change-vector"], isShared: true, about: node.has_views_file && node.inferred?.length ? "It will be here when you open the same files again." : cube === DASHBOARDS ? "Others can open it too." : "Everyone who sees this cube can open this view." };
  }
  if (answer.status === 409) throw known ? changedMeanwhile(known) : new TakenError(`There is a ${noun} \u201c${name}\u201d already.`);
  if (answer.status >= 500) throw new Error(document.detail); // soon it will work
  return inBrowser(`Only you can see this ${noun}, in this browser: ${document.detail}`);
};

export const deleteView = async ({ application, has_views_file: hasFile }, { cube, name, isShared }) => {
  if (isShared) {
    const answer = await (hasFile ? changeFile({ cube, name, layout: null, overwrite: true }) : request(addressOf(cube, name), { method: "DELETE" }));
    if (!answer.ok) throw new Error((await answer.json()).detail);
    return;
  }
  for (const key of [keyOf(application, cube), oldKeyOf(application, cube)]) {
    const { [name]: _, ...others } = read(key);
    write(key, others);
  }
};
