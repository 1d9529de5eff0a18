// The dialog that filters by a tree. It shows the nodes as an outline, and searches all depths.
import { el, openForm, radio } from "../dom.js";
import { membersOf } from "../model/filter.js";
import { isNumeric, writerOf } from "../model/format.js";
import { post } from "../query/queries.js";
import { scopeOf } from "../query/scope.js";

const PATHS_MAX = 20_000;
const SHOWN_MAX = 1_000;
const OPEN_MAX = 30; // the number of nodes up to which all are shown at first

// Adds the paths of an answer to the nodes, which are {member, parent, children} by member.
const addPaths = (nodes, rows, depth) => {
  for (const row of rows) {
    let parent = null;
    for (const member of new Set(row.slice(0, depth))) {
      if (!nodes.has(member)) {
        nodes.set(member, { member, parent, children: [] });
        parent?.children.push(nodes.get(member));
      }
      parent = nodes.get(member);
    }
  }
};

const above = ({ parent }) => (parent ? [...above(parent), parent] : []);

// Lets the reader choose nodes, each with everything below it. `done` gets the filter, or undefined for none.
export const editTreeFilter = async (cube, layout, name, done) => {
  const field = cube.fields.get(name);
  const write = writerOf({ ...field, role: "level" });
  const { members, isExcluded } = Object.hasOwn(layout.where, name) ? membersOf(layout.where[name]) : { members: [], isExcluded: false };
  const [chosen, nodes, opened] = [new Set(members), new Map(), new Set()];
  const list = el("ul", { class: "members", "aria-label": "Members" });
  const note = el("p", { class: "small", role: "status" });
  const search = el("input", { type: "search", placeholder: "Search all levels", "aria-label": "Search members", autocomplete: "off" });
  let isCut = false;

  const flip = (set, member, part) => {
    if (!set.delete(member)) set.add(member);
    draw();
    list.querySelector(`[data-node="${CSS.escape(JSON.stringify(member))}"] ${part}`)?.focus();
  };
  const itemOf = (node, isMatch) => {
    const { member, children } = node;
    const path = above(node);
    const isIncluded = !chosen.has(member) && path.some((each) => chosen.has(each.member));
    const box = el("input", { type: "checkbox", checked: chosen.has(member) || isIncluded, disabled: isIncluded, onchange: () => flip(chosen, member, "input") });
    const isOpen = opened.has(member);
    const toggle = children.length ? el("button", { type: "button", class: "branch", "aria-expanded": String(isOpen), "aria-label": `Members below ${write(member)}`, onclick: () => flip(opened, member, "button") }, isOpen ? "\u25be" : "\u25b8") : el("span", { class: "branch" });
    const place = isMatch && path.length > 0 && el("span", { class: "small" }, path.map((each) => write(each.member)).join(" \u203a "));
    const item = el("li", { class: "node", "data-node": JSON.stringify(member) }, !isMatch && toggle, el("label", {}, box, el("span", { class: member === null ? "missing" : null }, write(member)), place));
    item.style.setProperty("--depth", isMatch ? 0 : path.length);
    return item;
  };
  const outline = (node) => [node, ...(opened.has(node.member) ? node.children.flatMap(outline) : [])];
  const draw = () => {
    const words = search.value.trim().toLowerCase();
    const known = [...nodes.values()];
    const shown = words ? known.filter(({ member }) => `${write(member)}\n${member ?? ""}`.toLowerCase().includes(words)) : known.filter(({ parent }) => !parent).flatMap(outline);
    list.replaceChildren(...shown.slice(0, SHOWN_MAX).map((node) => itemOf(node, Boolean(words))));
    const about = shown.length > SHOWN_MAX || isCut ? "Not all members are shown. Search to find others." : shown.length ? "" : "No member matches.";
    note.textContent = [chosen.size ? `${chosen.size.toLocaleString()} selected, with everything below.` : "", about].filter(Boolean).join(" ");
  };

  // The nodes that other filters leave, with those of this filter.
  let asked = null;
  const load = async (prefix) => {
    asked?.abort();
    asked = new AbortController();
    const { [name]: _, ...others } = layout.where;
    const where = prefix ? { ...others, [name]: { prefix } } : others;
    const measure = cube.measures.find(({ kind }) => kind === "count") ?? cube.measures[0];
    const query = { measures: [measure.name], levels: field.levels, "all-members": field.levels, ...scopeOf({ ...layout, rows: field.levels, columns: [], values: [], having: {}, where }, cube), ...(layout.partial ? { unavailable: "partial" } : {}), limit: PATHS_MAX + 1 };
    try {
      const { rows } = await (await post(cube, "query", query, { signal: asked.signal })).json();
      addPaths(nodes, rows.slice(0, PATHS_MAX), field.levels.length);
      if (!prefix) {
        isCut = rows.length > PATHS_MAX;
        addPaths(nodes, members.map((member) => [member]), 1);
        for (const node of nodes.values()) {
          if (nodes.size <= OPEN_MAX || !node.parent) opened.add(node.member);
          if (chosen.has(node.member)) above(node).forEach(({ member }) => opened.add(member));
        }
      }
      draw();
    } catch (error) {
      if (error.name !== "AbortError") note.textContent = error.message;
    }
  };
  search.addEventListener("input", () => (isCut && !isNumeric(field.type) && search.value ? load(search.value) : draw()));
  search.addEventListener("keydown", (event) => event.key === "Enter" && event.preventDefault());

  const kinds = el("div", { class: "line" }, radio("kept", "only", "Only these", !isExcluded), radio("kept", "except", "All but these", isExcluded));
  const choose = el("fieldset", { class: "members-part" }, el("legend", { class: "unseen" }, "Members"), kinds, search, list, note);
  const dialog = openForm(`Filter by ${field.caption}`, [choose], "Apply", () => {
    // A node includes those below it. Without them, it is the only one, and has its own sign.
    const kept = [...chosen].filter((member) => !nodes.has(member) || !above(nodes.get(member)).some((each) => chosen.has(each.member)));
    if (!kept.length) throw new Error("Select a member, or choose \u201cNo filter\u201d.");
    return done(choose.querySelector("[value=except]").checked ? { not: kept } : kept.length === 1 ? kept[0] : kept);
  }, [["No filter", () => done(undefined)]]);
  dialog.classList.add("filter");
  dialog.addEventListener("close", () => asked?.abort());
  search.focus();
  await load("");
};
