// Named views of cubes. The node keeps them in its file for views, or else as documents. Without either, this browser does.
// It also has the private views of a reader who may not change the shared ones.
import { request } from "../../request.js";

const DATABASE = "/databases/Studio";
const COLLECTION = "Views";
export const DASHBOARDS = "*"; // they are stored as the views of a cube with this name
export const nounOf = (cube) => (cube === DASHBOARDS ? "dashboard" : "view");
export const describeView = ({ cube, name }) => `${nounOf(cube)} \u201c${name}\u201d`;
export const labelView = ({ name, isShared }) => (isShared ? name : `${name} (this browser)`);
const FILE = "/studio/views/file";
const PAGE_SIZE = 500;
const json = { "Content-Type": "application/json", Accept: "application/json" };
const idOf = ({ cube, name }) => ["views", ...[cube, name].map((part) => part.replace(/[%/]/g, encodeURIComponent))].join("/");
const addressOf = (view) => `${DATABASE}/docs/${encodeURIComponent(idOf(view)).replaceAll("%2F", "/")}`;
const toDocument = ({ cube, name, layout }) => ({ Name: name, Cube: cube, Layout: layout, "@metadata": { "@collection": COLLECTION } });

// Kept by application, because two nodes on one address must not show each other's.
const keyOf = (application, cube) => `app-framework/views/${application}/${cube}`;
const read = (key) => {
  try {
    return JSON.parse(localStorage.getItem(key)) ?? {};
  } catch {
    return {};
  }
};
const write = (key, views) => (Object.keys(views).length ? localStorage.setItem(key, JSON.stringify(views)) : localStorage.removeItem(key));

// ---- versions ----

// The fingerprints of private views begin with this, so an address says which of two views with one name it means.
export const PRIVATE = "private";
const hashText = (text) => new TextEncoder().encode(text).reduce((hash, byte) => BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n), 0xcbf29ce484222325n).toString(36);
// Returns a short text that tells the versions of a view apart: the FNV-1a hash of its layout.
export const fingerprintOf = ({ layout = "", isShared = true }) => (isShared ? "" : `${PRIVATE}-`) + hashText(layout);
export const isPrivateBase = (base) => String(base).startsWith(PRIVATE);
export const isBaseOf = (base, layout = "") => String(base).split("-").at(-1) === hashText(layout);

// Returns the view that a card or an address means. Unless its `base` is that of a private view, a shared one comes first.
export const findView = (views, { cube, name, base = null }) => views.find((view) => view.cube === cube && view.name === name && !(view.isShared && isPrivateBase(base)));
export const isSameView = (one, other) => one.cube === other.cube && one.name === other.name && one.isShared === other.isShared;

// The node does not record who has saved a version, so the browser remembers its own latest ones.
const OWN_VERSIONS = "app-framework/own-versions";
const OWN_VERSIONS_MAX = 200;
const markVersion = ({ cube, name, layout }) => hashText(JSON.stringify([cube, name, layout]));
const listOwnVersions = () => Object.values(read(OWN_VERSIONS));
export const isOwnVersion = (view) => !view.isShared || listOwnVersions().includes(markVersion(view));
const rememberVersions = (views) => {
  try {
    write(OWN_VERSIONS, [...listOwnVersions(), ...views.map(markVersion)].slice(-OWN_VERSIONS_MAX));
  } catch {
    // The views are saved all the same.
  }
};

// Thrown instead of replacing a view that the reader has not seen. Its `taken` is that view, if it is a private one.
export class TakenError extends Error {}
export class GoneError extends Error {}
export const changedMeanwhile = (latest) => new TakenError(isOwnVersion(latest) ? `You have saved a later version of the ${describeView(latest)}.` : `Someone else has changed the ${describeView(latest)} meanwhile.`);
export const goneMeanwhile = (view) => new GoneError(`The ${describeView(view)} has been deleted or renamed meanwhile.`);

// ---- reading ----

// Returns the JSON of the response. A page that a proxy sends instead is an error, whatever its status.
const send = async (method, address, body, headers = {}) => {
  const response = await request(address, { method, headers: { ...json, ...headers }, body: JSON.stringify(body) }).catch((error) => {
    throw error instanceof TypeError ? new Error("The node cannot be reached.") : error;
  });
  const document = response.status === 204 ? {} : await response.json().catch(() => null);
  if (response.ok && document) return document;
  if (!document?.detail) throw new Error(`The node cannot be reached (status ${response.status}).`);
  throw Object.assign(new Error(document.detail), { status: response.status });
};

const readDocuments = async (node, cubes) => {
  // The first view of all creates the database, perhaps on another page.
  node.has_views ||= (await send("GET", "/studio/dashboards?format=json")).has_views;
  if (!node.has_views) return [];
  const query = { collection: COLLECTION, ...(cubes.length === 1 ? { where: { Cube: cubes[0] } } : {}), limit: PAGE_SIZE };
  const documents = [];
  let cursor;
  do {
    const page = await send("POST", `${DATABASE}/query`, { ...query, cursor });
    documents.push(...page.results);
    cursor = page.cursor;
  } while (cursor);
  return documents.map(({ Name: name, Cube: cube, Layout: layout, "@metadata": { "@change-vector": version } }) => ({ name, cube, layout, version }));
};

const readShared = async (node, cubes) => {
  try {
    const views = node.has_views_file ? await send("GET", FILE) : node.keeps_views ? await readDocuments(node, cubes) : [];
    return views.filter(({ cube }) => cubes.includes(cube)).map((view) => ({ ...view, isShared: true }));
  } catch (error) {
    if (error.status === 403) node.hides_views = true;
    else if (error.status === 404) node.has_views = false;
    else throw error;
    return [];
  }
};

const readPrivate = (application, cube) => Object.entries(read(keyOf(application, cube))).map(([name, layout]) => ({ name, cube, layout, isShared: false }));

// Returns the views of some cubes by name: {name, cube, layout, isShared}. `layout` is the part of an address after its `#`.
// If the shared ones cannot be read, `told` gets a sentence. Without it, an error is thrown.
export const listViews = async (node, cubes, told) => {
  const shared = await readShared(node, cubes).catch((error) => {
    if (!told) throw error;
    told(`The shared views cannot be read now. ${error.message}`);
    return [];
  });
  return [...shared, ...cubes.flatMap((cube) => readPrivate(node.application, cube))].sort((a, b) => a.name.localeCompare(b.name));
};

// ---- writing ----

const writePrivate = ({ application }, { cube, name, layout }) => write(keyOf(application, cube), { ...read(keyOf(application, cube)), [name]: layout });
const deletePrivate = ({ application }, { cube, name }) => {
  const { [name]: _, ...others } = read(keyOf(application, cube));
  write(keyOf(application, cube), others);
};

const savePrivate = (node, view, known) => {
  const latest = findView(readPrivate(node.application, view.cube), view);
  if (known === null && latest) throw Object.assign(new TakenError(`This browser has a ${describeView(view)} already.`), { taken: latest });
  if (known && !latest) throw goneMeanwhile(known); // in another tab
  if (known && latest.layout !== known.layout) throw changedMeanwhile(latest);
  writePrivate(node, view);
  return { ...view, isShared: false, about: `Only you can see this ${nounOf(view.cube)}, in this browser.` };
};

const writeShared = async (node, view, known) => {
  if (node.has_views_file) return send("POST", FILE, { ...view, before: known?.layout, overwrite: known === undefined });
  if (!node.has_views) await send("POST", "/studio/views", {});
  node.has_views = true;
  const condition = known === null ? { "If-None-Match": "*" } : known ? { "If-Match": `"${known.version}"` } : {};
  return send("PUT", addressOf(view), toDocument(view), condition);
};

const saveShared = async (node, view, known) => {
  const about = node.has_views_file && node.inferred?.length ? "It will be here when you open the same files again." : view.cube === DASHBOARDS ? "Others can open it too." : "Everyone who sees this cube can open this view.";
  try {
    const { "@change-vector": version } = await writeShared(node, view, known);
    return { ...view, version, isShared: true, about };
  } catch (error) {
    if (error.status === 404) node.has_views = false; // the next attempt creates the database again
    if (error.status !== 409) throw error;
  }
  if (!known) throw new TakenError(`There is a ${describeView(view)} already.`);
  const latest = findView(await readShared(node, [view.cube]), view);
  if (!latest) throw goneMeanwhile(known);
  if (latest.layout !== view.layout) throw changedMeanwhile(latest);
  return { ...latest, about }; // the response to an earlier attempt was lost
};

// Saves a view, and returns it with a sentence about where it is. `known` is the view that it replaces: null if it is a new
// one, undefined if it may replace any. A view that `isShared: false` stays in this browser.
export const saveView = async (node, { name, cube, layout, isShared = true }, known) => {
  const view = { name, cube, layout };
  if (!isShared || !(node.keeps_views || node.has_views_file)) return savePrivate(node, view, known);
  try {
    const saved = await saveShared(node, view, known);
    rememberVersions([saved]);
    return saved;
  } catch (error) {
    if (error.status !== 403) throw error;
    const copy = savePrivate(node, view, null);
    return { ...copy, about: `${copy.about} You may not change the shared ones.` };
  }
};

export const deleteView = async (node, view) => {
  if (!view.isShared) deletePrivate(node, view);
  else if (node.has_views_file) await send("POST", FILE, { cube: view.cube, name: view.name, layout: null, overwrite: true });
  else await send("DELETE", addressOf(view));
};

// Gives listed views other names or layouts, from pairs [before, after]. The shared ones change in one transaction, which
// fails with the status 409 if one of them has changed, or if a new name is taken.
export const replaceViews = async (node, pairs) => {
  const shared = pairs.filter(([before]) => before.isShared);
  const steps = shared.flatMap(([before, after]) => (before.name === after.name ? [[after, before]] : [[{ ...before, layout: null }, before], [after, null]]));
  if (steps.length && node.has_views_file) {
    const [first, ...more] = steps.map(([{ cube, name, layout }, known]) => ({ cube, name, layout, before: known?.layout }));
    await send("POST", FILE, { ...first, more });
  } else if (steps.length) {
    await send("POST", `${DATABASE}/docs`, steps.map(([view, known]) => ({ id: idOf(view), changeVector: known?.version ?? "", ...(view.layout === null ? { delete: true } : { document: toDocument(view) }) })));
  }
  rememberVersions(shared.map(([, after]) => after));
  for (const [before, after] of pairs.filter(([{ isShared }]) => !isShared)) {
    writePrivate(node, after);
    if (before.name !== after.name) deletePrivate(node, before);
  }
};
