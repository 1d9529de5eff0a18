// The dialogs that filter by a level or a measure: some members, all but some, or a range. The members come from the cube.
import { el, openForm, radio } from "../dom.js";
import { entryOf } from "../model/entries.js";
import { isDay, isWithinDay, membersOf } from "../model/filter.js";
import { compare, editable, isNumeric, readNumber, writerOf } from "../model/format.js";
import { loadScript } from "../on_demand.js";
import { relativeFieldOf } from "../period/relative_field.js";
import { MEMBERS_MAX, MemberSearch, namesOfList } from "./member_search.js";
import { say } from "../model/language.js";

const MISSING_NAMED = 5;

// The input for a bound, and the function that reads it. Numbers are typed as the page writes them.
const boundOf = (before, field) => {
  const timeKind = isDay(before) ? "date" : "datetime-local"; // a day means the whole day, which no time could show
  const kind = /^timestamp/.test(field.type) ? timeKind : /^(date|time)/.exec(field.type)?.[0];
  const value = before === undefined ? "" : kind ? String(before).replace(" ", "T").slice(0, 19) : editable(before, field);
  const input = el("input", { type: kind ?? "text", inputmode: kind ? null : "decimal", step: kind === "date" ? null : "1", value, autocomplete: "off", size: 12 });
  const read = () => (input.value === value ? before : input.value.trim() === "" ? undefined : kind ? input.value : readNumber(input.value, field));
  return { input, read };
};

const rangeOf = (before, field) => {
  const [from, to] = [boundOf(before?.from, field), boundOf(before?.to, field)];
  const read = () => {
    const range = Object.fromEntries([["from", from.read()], ["to", to.read()]].filter(([, value]) => value !== undefined));
    if (!Object.keys(range).length) throw new Error(say("Enter a minimum or a maximum."));
    if (range.from !== undefined && range.to !== undefined && compare(range.from, range.to, isNumeric(field.type)) > 0 && !isWithinDay(range.from, range.to)) throw new Error(say("The minimum is greater than the maximum."));
    return range;
  };
  return { place: el("div", { class: "line" }, el("label", {}, say("From"), " ", from.input), el("label", {}, say("to"), " ", to.input)), read };
};

// Lets the reader choose a filter by a level: some members, all but some, or a range. `done` gets it, or undefined for none.
export const editFilter = async (cube, layout, name, done) => {
  const field = cube.fields.get(name);
  if (field.role === "tree") return (await loadScript("pivot/tree/filter_dialog.js")).editTreeFilter(cube, layout, name, done);
  const write = writerOf(field);
  const before = entryOf(layout.where, name);
  const { members, isExcluded } = before === undefined ? { members: [], isExcluded: false } : membersOf(before);
  const chosen = new Map(members.map((member) => [JSON.stringify(member), member]));
  const canRange = (isNumeric(field.type) && !field.ranges) || /^(date|time)/.test(field.type);
  const range = canRange ? rangeOf(before, field) : null;

  const list = el("ul", { class: "members", "aria-label": say("Members") });
  const note = el("p", { class: "small", role: "status" });
  const search = el("input", { type: "search", placeholder: say("Search, or paste a list"), "aria-label": say("Search members"), autocomplete: "off" });
  let shown = [];
  const all = el("button", { type: "button", onclick: () => {
    const isFull = shown.every((member) => chosen.has(JSON.stringify(member)));
    for (const member of shown) isFull ? chosen.delete(JSON.stringify(member)) : chosen.set(JSON.stringify(member), member);
    draw();
  } }, say("Select all matches"));

  let about = "";
  const draw = () => {
    list.replaceChildren(...shown.map((member) => {
      const key = JSON.stringify(member);
      const box = el("input", { type: "checkbox", checked: chosen.has(key), onchange: () => (box.checked ? chosen.set(key, member) : chosen.delete(key), count()) });
      return el("li", {}, el("label", {}, box, el("span", { class: member === null ? "missing" : null }, write(member) || say("(empty)"))));
    }));
    count();
  };
  const count = () => {
    all.textContent = shown.length && shown.every((member) => chosen.has(JSON.stringify(member))) ? say("Deselect all matches") : say("Select all matches");
    note.textContent = [chosen.size ? say("{count} selected.", { count: chosen.size }) : "", about].filter(Boolean).join(" ");
  };

  // A list that comes at once is selected. One that is typed is only shown, because its last name may not be complete.
  const source = new MemberSearch(cube, layout, name);
  let searches = 0;
  let searching = null;
  const load = async (text, isPasted = false) => {
    const mine = (searches += 1);
    try {
      const found = /[\t\r\n]/.test(text.trim()) ? { members: [] } : await source.find(text);
      const names = namesOfList(text);
      const listed = !found.members.length && names.length > 1 ? await source.findListed(names) : null;
      if (mine !== searches) return;
      shown = listed?.members ?? (text ? found.members : [...new Set([...found.members, ...chosen.values()])]);
      if (listed && isPasted) for (const member of shown) chosen.set(JSON.stringify(member), member);
      const missing = listed?.missing ?? [];
      const named = missing.slice(0, MISSING_NAMED).join(", ");
      const members = missing.length > MISSING_NAMED ? say("{members} and {count} more", { members: named, count: missing.length - MISSING_NAMED }) : named;
      about = missing.length ? say("Not found: {members}.", { members }) : found.isCut && !listed ? say("The first {count} members are shown. Search to find others.", { count: MEMBERS_MAX }) : shown.length ? "" : say("No member matches.");
      draw();
    } catch (error) {
      if (mine === searches) note.textContent = error.message;
    }
  };
  search.addEventListener("input", ({ inputType = "", data }) => (searching = load(search.value, inputType === "insertFromPaste" || data?.length > 1)));
  search.addEventListener("paste", (event) => {
    const text = event.clipboardData.getData("text/plain");
    if (!/[\t\r\n]/.test(text.trim())) return;
    event.preventDefault(); // an input would join the lines
    search.value = namesOfList(text).join(", ");
    searching = load(text, true);
  });
  search.addEventListener("keydown", (event) => event.key === "Enter" && event.preventDefault());

  const period = field.unit && relativeFieldOf(cube, field, before, layout.zone);
  const isRelative = Boolean(period) && before?.relative !== undefined;
  const isRange = canRange && before !== undefined && !members.length && !isRelative;
  const choose = el("fieldset", { class: "members-part", hidden: isRange || isRelative }, el("legend", { class: "unseen" }, say("Members")),
    el("div", { class: "line" }, radio("kept", "only", say("Include"), !isExcluded), radio("kept", "except", say("Exclude"), isExcluded)), search, list, el("div", { class: "line" }, all, note));
  const between = canRange && el("fieldset", { hidden: !isRange }, el("legend", { class: "unseen" }, say("Range")), range.place);
  const relative = period && Object.assign(period.place, { hidden: !isRelative });
  const parts = [["members", say("Members"), choose], ["range", say("Range"), between], ["relative", say("Relative dates"), relative]].filter(([, , part]) => part);
  const turn = ({ target }) => {
    for (const [value, , part] of parts) part.hidden = value !== target.value;
    if (target.value === "relative") period.preview();
  };
  const kind = parts.length > 1 && el("div", { class: "line" }, ...parts.map(([value, text, part]) => radio("kind", value, text, !part.hidden, turn)));
  const dialog = openForm(say("Filter by {field}", { field: field.caption }), [kind, between, relative, choose].filter(Boolean), say("Apply"), async () => {
    if (choose.hidden) return done((relative && !relative.hidden ? period : range).read());
    await searching;
    const kept = [...chosen.values()];
    if (!kept.length) throw new Error(say("Select a member, or choose \u201cClear filter\u201d."));
    return done(choose.querySelector("[value=except]").checked ? { not: kept } : kept.length === 1 ? kept[0] : kept);
  }, [[say("Clear filter"), () => done(undefined)]]);
  dialog.classList.add("filter");
  (isRelative ? period.place.querySelector("select") : isRange ? range.place.querySelector("input") : search).focus();
  if (isRelative) period.preview();
  await load("");
};

// Lets the reader choose the least and the largest value of a measure for the rows.
export const editRange = (cube, before, name, done) => {
  const field = cube.fields.get(name);
  const range = rangeOf(before, field);
  const about = el("p", { class: "small" }, "Keeps rows whose value is in this range. Totals still include all rows.");
  openForm(`Filter by ${field.caption}`, [about, range.place], "Apply", () => done(range.read()), [["Clear filter", () => done(undefined)]]).classList.add("filter");
};
