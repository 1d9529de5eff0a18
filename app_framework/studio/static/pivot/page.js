// The pivot of a cube: shows one answer of the query API for the layout in the address, and nothing else.
// The controls around the table are loaded while its first query runs.
import { el, one, select } from "./dom.js";
import { fieldsOf } from "./model/fields.js";
import { CHARTS, EMPTY, UnreadableLayoutError, fromHash, remove, toHash, withFilter, withRanking } from "./model/layout.js";
import { loadScript, reportFailedLoads } from "./on_demand.js";
import { OF_LATEST, PeriodError } from "./period/period.js";
import { answerOf, describeAway, describeEmpty, describeMissing, describePeriods, listHints } from "./query/answer.js";
import { RefusedError, keyOf } from "./query/queries.js";
import { Table } from "./table/table.js";

const PACE_MS = 100; // the least time between two reads of new data
const RETRY_MS = 2_000; // until a query is tried again that a node could not answer

const root = document.querySelector("[data-pivot]");
const cube = JSON.parse(root.dataset.pivot);
cube.fields = fieldsOf(cube);
const [sheet, notice, status, busy, partial, told] = ["sheet", "problem", "answered", "busy", "partial", "told"].map(one);

let layout = null; // what the reader chose
let shown = null; // what the table shows: {layout, key, answers, grid}
let running = null; // the query that is being answered
let isStale = false; // there is newer data
let again = null; // the next try of a query that a node could not answer
let controls = null; // the fields, the period and the tools, once they are loaded
let remark = ""; // about the layout; it stays until the next one

const table = new Table(sheet, {
  sort: (column) => {
    const at = column?.member.path ?? [];
    const by = column ? table.layout.values[column.measure] : null;
    const { sort } = table.layout;
    const isSame = sort && sort.by === by && JSON.stringify(sort.at ?? []) === JSON.stringify(at);
    // Numbers begin with the largest, members with the smallest, which is their order anyway.
    const next = !isSame ? { by, at, descending: true } : by !== null && sort.descending ? { by, at, descending: false } : null;
    change({ ...layout, sort: next });
  },
  toggle: (row) => {
    const path = JSON.stringify(row.path);
    const others = layout.toggled.filter((each) => JSON.stringify(each) !== path);
    change({ ...layout, toggled: others.length < layout.toggled.length ? others : [...layout.toggled, row.path] }, { isStep: false });
  },
  more: (row) => change({ ...layout, opened: [...layout.opened, row.path] }, { isStep: false }),
  cell: (...at) => controls?.questions.ofCell(...at),
  member: (...at) => controls?.questions.ofMember(...at),
});

// ---- the layout and its answer ----

// Shows another layout. A step can be taken back with the Back button.
const change = (next, { isStep = true, keepAddress = false, about = "" } = {}) => {
  [layout, remark] = [withRanking(next), about];
  cube.fields = shown?.key === keyOf(layout) ? shown.grid.fields : fieldsOf(cube, layout.define);
  const address = toHash(layout);
  if (!keepAddress && address !== location.hash) history[isStep ? "pushState" : "replaceState"](null, "", address);
  controls?.update(layout);
  if (isStep) tell("");
  const key = keyOf(layout);
  if (shown?.key === key && !running) draw();
  else run();
};

// Shows a layout after a change of the reader's fields. If the model has them, the same layout may have other numbers.
const renew = (next) => {
  Object.assign(first, cube.first);
  if (shown) shown.key = null;
  change(next);
};

const run = async ({ isQuiet = false } = {}) => {
  clearTimeout(again);
  running?.abort();
  if (!layout.values.length) {
    running = null;
    busy.hidden = true;
    shown = null;
    table.clear();
    showChart();
    say("");
    one("incomplete").textContent = "";
    status.textContent = "Choose a measure to get started.";
    return;
  }
  const mine = (running = new AbortController());
  const wanted = layout;
  const started = performance.now();
  isStale = false;
  if (!isQuiet) wait(true);
  try {
    const load = () => answerOf(cube, wanted, mine.signal);
    const answer = await (controls?.watch(mine, wanted, load, { isQuiet, showSlow: () => wait(true) }) ?? load());
    if (mine !== running) return;
    shown = { ...answer, at: new Date(), signal: mine.signal };
    say(remark);
    draw();
    controls?.follow({ ...shown, layout: wanted });
  } catch (error) {
    if (mine === running) refuse(error);
  } finally {
    if (mine === running) {
      running = null;
      wait(false);
      if (isStale) setTimeout(() => !running && refresh(), Math.max(PACE_MS, performance.now() - started));
    }
  }
};

const draw = () => {
  shown.layout = layout;
  cube.fields = shown.grid.fields;
  table.show(shown.grid, layout);
  const { answers, elapsed } = shown;
  const versions = Object.entries(answers[0].versions).map(([node, version]) => `${node} ${version}`).join(", ");
  status.title = `${Math.max(...answers.map(({ elapsed_ms: each }) => each)).toFixed(1)} ms on the node, ${Math.round(elapsed).toLocaleString()} ms in total. Data version: ${versions}`;
  const size = `${count(table.rows.filter(({ row, isMore }) => row.depth && !isMore).length, "row")} \u00d7 ${count(table.columns.length, "column")}`;
  const hasRows = !layout.rows.length || shown.grid.rows.children.size > 0;
  const isFiltered = Object.keys({ ...layout.where, ...layout.having }).length > 0 || layout.only.length > 0 || Boolean(layout.period?.range);
  status.textContent = hasRows ? [size, ...describePeriods(answers[0])].join(" \u00b7 ") : isFiltered ? ["No rows match the filters.", ...describePeriods(answers[0])].join(" ") : describeEmpty(cube.fields.get(layout.rows[0]));
  if (!hasRows && isFiltered) status.append(" ", action("Remove the filters", () => change({ ...layout, where: {}, only: [], having: {}, period: null })));
  const range = layout.period?.range;
  if (!hasRows && typeof range === "string" && !range.includes(" as of ")) status.append(" ", action("Count from the latest data", () => change({ ...layout, period: { ...layout.period, range: range + OF_LATEST } })));
  one("incomplete").textContent = shown.grid.listNotes().join(" ");
  showZone();
  showMissing(answers[0]);
  showHints(listHints(answers));
  showChart();
  if (controls) root.dataset.ready = "";
};

// The zone of the times in the table. A cube whose times have none shows them as they are, but today still has one.
const isZoned = [...cube.fields.values()].some(({ type }) => type === "timestamp[UTC]");
const showZone = () => {
  select(one("zone"), layout.zone ?? "", layout.zone);
  one("zone").closest("label").hidden = !isZoned && !layout.zone && !shown.answers[0].periods;
};

const showChart = async () => {
  const place = one("chart");
  const isWanted = () => shown !== null && Object.hasOwn(CHARTS, layout.chart);
  if (isWanted()) {
    const { drawChart } = await loadScript("charts/chart.js"); // only for those who look at charts
    const isNew = place.hidden;
    place.hidden = !isWanted();
    if (isWanted() && !isNew) drawChart(place, layout.chart, table, { cube, shown }); // what appears is drawn once it has a size
  } else place.hidden = true;
};
new ResizeObserver(() => shown && showChart()).observe(one("chart"));

const count = (number, noun) => `${number.toLocaleString()} ${noun}${number === 1 ? "" : "s"}`;

// The old numbers stay while the node works, but nobody takes them for the answer.
const wait = (isBusy) => {
  sheet.setAttribute("aria-busy", isBusy);
  busy.hidden = !isBusy;
};

const cancel = () => {
  clearTimeout(again);
  running?.abort();
  running = null;
  wait(false);
  if (shown) controls?.follow(shown); // the data may have changed meanwhile
  if (shown) change(shown.layout, { isStep: false });
  else refuse(new RefusedError({ detail: "The query was cancelled." }, 0));
};

// ---- what the page says ----

const action = (text, act) => el("button", { type: "button", onclick: act }, text);
const write = (place, text, actions) => {
  place.replaceChildren(...(text ? [el("span", {}, text), " ", ...actions.flatMap((each) => [each, " "])] : []));
  place.hidden = !text;
};
const say = (text, actions = []) => write(notice, text, actions); // about the answer
// Says what a click has done, or why it has failed.
const tell = (text, buttons = [], { isError = false } = {}) => {
  told.classList.toggle("good", !isError);
  told.setAttribute("role", isError ? "alert" : "status");
  write(told, text, buttons.map(([name, act]) => action(name, act)));
};
const showError = (text) => tell(text, [], { isError: true });
reportFailedLoads(showError);

// A refused query has no numbers, unless they are there already. What helps is a click away.
const refuse = (error) => {
  const isExpected = error instanceof RefusedError || error instanceof PeriodError;
  if (!isExpected) console.error(error);
  if (error.isPassing) again = setTimeout(() => !running && run({ isQuiet: true }), RETRY_MS);
  const others = error.missing && !layout.partial ? [action("Show partial results", () => change({ ...layout, partial: true }))] : [];
  if (error.isPassing && shown?.key === keyOf(layout)) {
    say(`Numbers from ${shown.at.toLocaleTimeString()}. ${describeAway(error)} Retrying automatically.`, others);
    return;
  }
  const before = shown?.layout;
  const refused = layout;
  shown = null;
  table.clear();
  status.textContent = one("incomplete").textContent = "";
  partial.hidden = true;
  showHints([]);
  showChart();
  if (controls) root.dataset.ready = "";
  const text = isExpected ? describeAway(error) : `This page cannot show the answer: ${error.message}`;
  const unknown = [...layout.rows, ...layout.columns, ...layout.values, ...Object.keys(layout.where), ...Object.keys(layout.having)].filter((name) => !cube.fields.has(name));
  const help = unknown.map((name) => action(`Remove ${name}`, () => change(withFilter(withFilter(remove(refused, name), name), name, undefined, "having"))));
  help.push(...others);
  if (error.code === "UNKNOWN_BRANCH") help.push(action("Show master", () => change({ ...refused, branch: null })));
  if (error instanceof PeriodError) help.push(action("Show all time", () => change({ ...refused, period: null })));
  if (error.code === "TOO_LARGE") {
    const last = layout.columns.at(-1) ?? layout.rows.at(-1);
    if (layout.top === null && layout.rows.length && !layout.columns.length) help.push(action("Show the top 10 of each group", () => change({ ...refused, top: 10 })));
    if (last) help.push(action(`Remove ${cube.fields.get(last)?.caption ?? last}`, () => change(remove(refused, last))));
  }
  if (before && toHash(before) !== toHash(refused)) help.push(action("Back to the last table", () => change(before)));
  if (!help.length || error.status === 0 || error.status >= 500) help.push(action("Try again", () => run()));
  say(error.isPassing ? `${text} Retrying automatically.` : text, help);
};

const showHints = (hints) => {
  one("hints").textContent = hints.join(" ");
  one("hints").hidden = !hints.length;
};

const showMissing = (answer) => {
  partial.hidden = !answer.partial;
  const missing = answer.partial ? [el("strong", {}, "These numbers are partial. "), `${describeMissing(answer)} `, layout.partial ? action("Retry with all nodes", () => change({ ...layout, partial: false })) : "", " "] : [];
  partial.replaceChildren(...missing);
};

// ---- new data ----

const refresh = () => {
  if (document.hidden || running) isStale = true;
  else run({ isQuiet: true });
};
document.addEventListener("visibilitychange", () => !document.hidden && isStale && !running && run({ isQuiet: true }));

// ---- the address ----

const first = { ...EMPTY, ...cube.first };
const besideModel = async (found) => (Object.keys(found?.define ?? {}).some((name) => Object.hasOwn(cube.own, name)) ? (await loadScript("pivot/own/kept_fields.js")).separateFromModel(cube, found) : found);

const open = async () => {
  let found = null;
  let about = "";
  try {
    found = await besideModel(fromHash(location.hash));
  } catch (error) {
    if (!(error instanceof UnreadableLayoutError)) throw error;
    about = "The layout in this link cannot be read; showing the default layout.";
  }
  // Addresses of the API name a branch before the #.
  const search = new URLSearchParams(location.search);
  if (search.has("branch")) {
    found = { ...(found ?? first), branch: found?.branch ?? (search.get("branch") || null) };
    history.replaceState(null, "", location.pathname + toHash(found));
  }
  change(found ?? first, { keepAddress: true, about });
};
addEventListener("popstate", open);
const opened = open();

// No click would ask for them again.
const loadControls = () => loadScript("pivot/controls.js").catch(async ({ message }) => {
  showError(message);
  await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  return loadControls().finally(() => tell(""));
});
const { Controls, loadColumns } = await loadControls();
await Promise.all([opened, loadColumns(cube)]);
controls = new Controls({ cube, table, first, change, renew, cancel, refresh, say, tell, showError, besideModel, get layout() { return layout; }, get shown() { return shown; } });
controls.update(layout);
if (shown) controls.follow(shown);
if (!running && layout.values.length) root.dataset.ready = "";
