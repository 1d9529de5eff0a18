// The pivot of a cube: shows one answer of the query API for the layout in the address, and nothing else.
import { addressOfPath, request } from "../request.js";
import { answerOf, describeAway, describeLeftOut, describeMissing, describePeriods } from "./query/answer.js";
import { copyText, el, one, openMenu, rove } from "./dom.js";
import { addressOf, cellsOf, copyTable, fileOf, proofOf, save, toCsv, workbookOf, XLSX } from "./table/export.js";
import { FieldPanel, fieldsOf } from "./panel/fields.js";
import { Follower } from "./query/follow.js";
import { writerOf } from "./model/format.js";
import { CHARTS, EMPTY, UnreadableLayoutError, fromHash, remove, toHash, withFilter } from "./model/layout.js";
import { OpenView } from "./views/open_view.js";
import { RefusedError, keyOf, post, queriesOf } from "./query/queries.js";
import { Questions, membersOf } from "./drill/questions.js";
import { Table } from "./table/table.js";

const PACE_MS = 100; // the least time between two reads of new data
const RETRY_MS = 2_000; // until a query is tried again that a node could not answer
const TOPS = [5, 10, 20, 50];

const root = document.querySelector("[data-pivot]");
const cube = JSON.parse(root.dataset.pivot);
cube.fields = fieldsOf(cube);
const [sheet, notice, status, busy, partial, away, told] = ["sheet", "problem", "answered", "busy", "partial", "away", "told"].map(one);

let layout = null; // what the reader chose
let shown = null; // what the table shows: {layout, key, answers, grid}
let running = null; // the query that is being answered
let isStale = false; // there is newer data
let again = null; // the next try of a query that a node could not answer
let remark = ""; // about the layout; it stays until the next one

const table = new Table(sheet, {
  sort: (column) => {
    const at = column?.member.path ?? [];
    const by = column ? layout.values[column.measure] : null;
    const isSame = layout.sort && layout.sort.by === by && JSON.stringify(layout.sort.at ?? []) === JSON.stringify(at);
    // Numbers begin with the largest, members with the smallest, which is their order anyway.
    const next = !isSame ? { by, at, descending: true } : by !== null && layout.sort.descending ? { by, at, descending: false } : null;
    change({ ...layout, sort: next });
  },
  toggle: (row) => {
    const path = JSON.stringify(row.path);
    const others = layout.toggled.filter((each) => JSON.stringify(each) !== path);
    change({ ...layout, toggled: others.length < layout.toggled.length ? others : [...layout.toggled, row.path] }, { isStep: false });
  },
  more: (row) => change({ ...layout, opened: [...layout.opened, row.path] }, { isStep: false }),
  cell: (...at) => questions.ofCell(...at),
  member: (...at) => questions.ofMember(...at),
});
const questions = new Questions(cube, table, {
  change: (next) => change(next),
  say: (text) => tell(text),
  showRows: async (row, column) => {
    const { showRows } = await import("./drill/rows.js");
    const { values, where, zone } = layout;
    const coordinates = membersOf(layout, row, column);
    const measure = cube.fields.get(values[column.measure]);
    const of = Object.entries(coordinates).map(([level, member]) => `${cube.fields.get(level).caption} ${writerOf(cube.fields.get(level))(member)}`);
    const title = `${measure.caption} ${writerOf(measure)(table.grid.value(row, column) ?? null)}${of.length ? `: ${of.join(", ")}` : ""}`;
    showRows(cube, { title, coordinates, where, zone, versions: shown.answers[0].versions });
  },
  prove: async (row, column) => {
    tell("Collecting the rows behind this number\u2026");
    try {
      save(await proofOf(cube, { ...layout, coordinates: membersOf(layout, row, column), depth: row.depth, at: column.measure, versions: shown.answers[0].versions }), `${cube.caption} proof.zip`);
      tell("Downloaded the rows behind this number, with a SQL query that recomputes it in DuckDB.");
    } catch (error) {
      tell(error.message);
    }
  },
  explain: async (...question) => (await import("./drill/change.js")).explainChange(cube, ...question),
});
const panel = new FieldPanel(cube, one("fields"), one("shelves"), {
  change: (next) => change(next),
  filter: async (name) => {
    const { editFilter, editRange } = await import("./panel/filter_dialog.js");
    const kind = cube.fields.get(name)?.role === "measure" ? "having" : "where";
    const set = (filter) => change(withFilter(layout, name, filter, kind));
    return kind === "having" ? editRange(cube, layout.having[name], name, set) : editFilter(cube, layout, name, set);
  },
});

const openView = new OpenView(cube, {
  show: async (view) => change({ ...(view.old ? await fromPerspective(view.old) : fromHash(view.layout)), view: view.name }),
  name: (view) => change({ ...layout, view }, { isStep: false }),
  say: (text, buttons) => tell(text, buttons),
});

// ---- the layout and its answer -------------------------------------------------------------------------------------------

// Shows another layout. A step can be taken back with the Back button.
const change = (next, { isStep = true, keepAddress = false, about = "" } = {}) => {
  [layout, remark] = [next, about];
  const address = toHash(layout);
  if (!keepAddress && address !== location.hash) history[isStep ? "pushState" : "replaceState"](null, "", address);
  panel.update(layout);
  openView.update(layout);
  if (isStep) tell("");
  select(one("top"), layout.top ?? "", `Top ${layout.top}`);
  one("charts").value = layout.chart ?? "";
  const key = keyOf(layout, cube);
  if (shown?.key === key && !running) draw();
  else run();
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
    status.textContent = "Choose a measure to get started.";
    return;
  }
  const mine = (running = new AbortController());
  const wanted = layout;
  const started = performance.now();
  isStale = false;
  if (!isQuiet) wait(true);
  try {
    const answer = await answerOf(cube, wanted, mine.signal);
    if (mine !== running) return;
    shown = { ...answer, at: new Date() };
    say(remark);
    draw();
    follower.follow(wanted);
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
  table.show(shown.grid, { ...layout }, cube.fields);
  const { answers, elapsed } = shown;
  const versions = Object.entries(answers[0].versions).map(([node, version]) => `${node} ${version}`).join(", ");
  status.title = `${Math.max(...answers.map(({ elapsed_ms: each }) => each)).toFixed(1)} ms on the node, ${Math.round(elapsed).toLocaleString()} ms in total. Data version: ${versions}`;
  const size = `${count(table.rows.filter(({ row, isMore }) => row.depth && !isMore).length, "row")} \u00d7 ${count(table.columns.length, "column")}`;
  const hasRows = !layout.rows.length || shown.grid.rows.children.size > 0;
  const isFiltered = Object.keys({ ...layout.where, ...layout.having }).length > 0;
  status.textContent = hasRows ? [size, ...describePeriods(answers[0])].join(" \u00b7 ") : isFiltered ? "No rows match the filters." : "This cube has no rows yet.";
  if (!hasRows && isFiltered) status.append(" ", action("Remove the filters", () => change({ ...layout, where: {}, having: {} })));
  showZone();
  showMissing(answers[0]);
  showChart();
  root.dataset.ready = "";
};

// The zone of the times in the table. A cube whose times have none shows them as they are, but today still has one.
const isZoned = [...cube.fields.values()].some(({ type }) => type === "timestamp[UTC]");
const showZone = () => {
  select(one("zone"), layout.zone ?? "", layout.zone);
  one("zone").closest("label").hidden = !isZoned && !layout.zone && !shown.answers[0].periods;
};

const showChart = async () => {
  const place = one("chart");
  const isWanted = () => shown !== null && layout.chart in CHARTS;
  if (isWanted()) {
    const { drawChart } = await import("../charts/chart.js"); // only for those who look at charts
    const isNew = place.hidden;
    place.hidden = !isWanted();
    if (isWanted() && !isNew) drawChart(place, layout.chart, table, { cube, answer: shown.answers[0] }); // what appears is drawn once it has a size
  } else place.hidden = true;
};
new ResizeObserver(() => shown && showChart()).observe(one("chart"));

// Selects a choice, which a link may have added to those of the page.
const select = (place, value, text) => {
  if (![...place.options].some((each) => each.value === String(value))) place.add(new Option(text, value));
  place.value = value;
};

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
  if (shown) change(shown.layout, { isStep: false });
  else refuse(new RefusedError({ detail: "The query was cancelled." }, 0));
};

// ---- what the page says ----------------------------------------------------------------------------------------------------

const action = (text, act) => el("button", { type: "button", onclick: act }, text);
const write = (place, text, actions) => {
  place.replaceChildren(...(text ? [el("span", {}, text), " ", ...actions.flatMap((each) => [each, " "])] : []));
  place.hidden = !text;
};
const say = (text, actions = []) => write(notice, text, actions); // about the answer
const tell = (text, buttons = []) => write(told, text, buttons.map(([name, act]) => action(name, act))); // what a click has done

// A refused query has no numbers, unless they are there already. What helps is a click away.
const refuse = (error) => {
  if (!(error instanceof RefusedError)) console.error(error);
  if (error.isPassing) again = setTimeout(() => !running && run({ isQuiet: true }), RETRY_MS);
  const others = error.missing && !layout.partial ? [action("Show partial results", () => change({ ...layout, partial: true }))] : [];
  if (error.isPassing && shown?.key === keyOf(layout, cube)) {
    say(`Numbers from ${shown.at.toLocaleTimeString()}. ${describeAway(error)} Retrying automatically.`, others);
    return;
  }
  const before = shown?.layout;
  const refused = layout;
  shown = null;
  table.clear();
  status.textContent = "";
  partial.hidden = true;
  showChart();
  root.dataset.ready = "";
  const text = error instanceof RefusedError ? describeAway(error) : `This page cannot show the answer: ${error.message}`;
  const unknown = [...layout.rows, ...layout.columns, ...layout.values, ...Object.keys(layout.where), ...Object.keys(layout.having)].filter((name) => !cube.fields.has(name));
  const help = unknown.map((name) => action(`Remove ${name}`, () => change(withFilter(withFilter(remove(refused, name), name), name, undefined, "having"))));
  help.push(...others);
  if (error.code === "TOO_LARGE") {
    const last = layout.columns.at(-1) ?? layout.rows.at(-1);
    if (layout.top === null && layout.rows.length && !layout.columns.length) help.push(action("Show the top 10 of each group", () => change({ ...refused, top: 10, sort: refused.sort ?? { by: refused.values[0], at: [], descending: true } })));
    if (last) help.push(action(`Remove ${cube.fields.get(last)?.caption ?? last}`, () => change(remove(refused, last))));
  }
  if (before && toHash(before) !== toHash(refused)) help.push(action("Back to the last table", () => change(before)));
  if (!help.length || error.status === 0 || error.status >= 500) help.push(action("Try again", () => run()));
  say(error.isPassing ? `${text} Retrying automatically.` : text, help);
};

const showMissing = (answer) => {
  const leftOut = describeLeftOut(answer);
  partial.hidden = !answer.partial && !leftOut;
  const missing = answer.partial ? [el("strong", {}, "These numbers are partial. "), `${describeMissing(answer)} `, action("Retry with all nodes", () => change({ ...layout, partial: false })), " "] : [];
  partial.replaceChildren(...missing, leftOut);
};

// ---- new data ----------------------------------------------------------------------------------------------------------------

const refresh = () => {
  if (document.hidden || running) isStale = true;
  else run({ isQuiet: true });
};
const isNewer = (versions) => !shown || Object.entries(versions).some(([node, version]) => !(shown.answers[0].versions[node] >= version));
let lastSeen = new Date();
const follower = new Follower(cube, async ({ versions, problem, away: isAway, isBack }) => {
  if (isAway) {
    const isThere = await request("/studio/status").then(({ ok }) => ok, () => false);
    away.textContent = isThere ? "Live updates are paused, perhaps because too many pages are open. Retrying automatically." : `The node cannot be reached. The table is from ${lastSeen.toLocaleTimeString()}; retrying automatically.`;
  } else lastSeen = new Date();
  away.hidden = !isAway || follower.isOpen;
  if (isAway || !layout.values.length) return;
  if (isBack || problem || isNewer(versions)) refresh();
});
document.addEventListener("visibilitychange", () => !document.hidden && isStale && !running && run({ isQuiet: true }));

// ---- the tools -----------------------------------------------------------------------------------------------------------------

const first = { ...EMPTY, ...cube.first };

const part = (heading, text) => [el("h3", {}, heading), el("pre", { tabindex: 0 }, el("code", {}, text))];
const explain = async () => {
  const queries = queriesOf(layout, cube).map(({ query }) => query);
  const answers = await Promise.all(queries.map(async (query) => (await post(cube, "explain", query)).json()));
  const written = (query) => `{${Object.entries(query).map(([name, value]) => `"${name}": ${JSON.stringify(value)}`).join(",\n ")}}`;
  const parts = queries.flatMap((query, at) => [
    ...part(queries.length > 1 ? `Query ${at + 1} of ${queries.length}` : "Query", written(query)),
    ...part(`Plan \u00b7 ${answers[at].elapsed_ms.toFixed(1)} ms`, answers[at].plan),
    ...part("SQL", answers[at].sql),
    ...(answers[at].parameters.length ? part("Bound values", JSON.stringify(answers[at].parameters)) : []),
    ...part("On the command line", `curl ${location.origin}${addressOfPath("/cubes")}/${encodeURIComponent(cube.name)}/query -d '${JSON.stringify(query).replaceAll("'", "\\u0027")}'`),
  ]);
  one("explained").querySelector("[data-told]").replaceChildren(...parts);
  one("explained").showModal();
};

const copy = async (text, done) => {
  await copyText(text);
  tell(done);
};
const exports = () => [
  ["Table for Excel", async () => save(await workbookOf(table, { ...shown, cube }), `${cube.caption}.xlsx`)],
  ["Table as CSV", () => save(toCsv(cellsOf(table, shown.answers[0])), `${cube.name}.csv`)],
  ["Copy the table", () => {
    copyTable(table, shown.answers[0]);
    tell("Table copied.");
  }],
  ["Copy a data link", () => copy(addressOf(cube, table, "csv"), "Data link copied. A spreadsheet can use it to load the latest numbers at any time.")],
  ...(layout.chart in CHARTS ? [null, ["Chart as PNG", async () => save(await (await import("../charts/chart.js")).chartAsPng(one("chart")), `${cube.caption}.png`)], ["Chart as SVG", async () => save(await (await import("../charts/chart.js")).chartAsSvg(one("chart")), `${cube.caption}.svg`)]] : []),
  null,
  ["Cells for Excel", async () => save(await fileOf(cube, layout, XLSX), `${cube.name}.xlsx`)],
  ["Cells as Arrow", async () => save(await fileOf(cube, layout, "application/vnd.apache.arrow.stream"), `${cube.name}.arrow`)],
];

const fromPerspective = async (old) => (await import("./model/perspective.js")).converted(cube, old);

const acts = {
  cancel,
  views: (button) => openView.openMenu(button),
  export: (button) => shown && openMenu(button, "Export", exports().map((each) => each && [each[0], () => Promise.resolve().then(each[1]).catch((error) => tell(error.message))])),
  skip: () => table.focus(),
  more: (button) => {
    const { rows, columns, totals } = layout;
    openMenu(button, "More", [
      ["Swap rows and columns", () => change({ ...layout, rows: columns, columns: rows, sort: null, toggled: [], depth: null })],
      [totals ? "Hide totals" : "Show totals", () => change({ ...layout, totals: !totals })],
      ["Show query", () => explain().catch((error) => say(error.message))],
      null,
      ["Reset", () => change(first)],
    ]);
  },
  save: async () => (await import("./views/application.js")).saveAsApplication(cube, tell),
  tab: ({ value }) => {
    one("stage").dataset.tab = value;
    for (const tab of document.querySelectorAll("[data-act=tab]")) tab.setAttribute("aria-pressed", tab.value === value);
    table.refresh();
  },
  fields: () => {
    const isOpen = root.classList.toggle("open-fields");
    document.querySelector('[data-act="fields"]').setAttribute("aria-expanded", isOpen);
  },
  link: () => copy(new URL(toHash(layout), location.href).href, "Link copied."),
};
document.addEventListener("click", async ({ target }) => {
  const name = target.closest?.("[data-act]")?.dataset.act;
  if (!name) return;
  try {
    await acts[name](target.closest("[data-act]"));
  } catch (error) {
    say(error.message);
  }
});
one("top").addEventListener("change", ({ target }) => {
  const top = target.value ? Number(target.value) : null;
  change({ ...layout, top, sort: top && !layout.sort && layout.values.length ? { by: layout.values[0], at: [], descending: true } : layout.sort });
});
for (const top of TOPS) select(one("top"), top, `Top ${top}`);
const own = Intl.DateTimeFormat().resolvedOptions().timeZone;
if (own !== "UTC") select(one("zone"), own, own);
one("charts").append(...Object.entries(CHARTS).map(([kind, name]) => new Option(name, kind)));
one("charts").addEventListener("change", ({ target }) => change({ ...layout, chart: target.value || null }));
one("zone").addEventListener("change", ({ target }) => change({ ...layout, zone: target.value || null }));
document.querySelector("[data-cubes]")?.addEventListener("change", ({ target }) => location.assign(target.value));

// ---- the address -------------------------------------------------------------------------------------------------------------

const open = async () => {
  let found = null;
  let about = "";
  try {
    const old = location.hash.startsWith("#layout=");
    found = old ? await fromPerspective(location.hash) : fromHash(location.hash);
    if (old) history.replaceState(null, "", toHash(found));
  } catch (error) {
    if (!(error instanceof UnreadableLayoutError || error instanceof RefusedError)) throw error;
    about = "The layout in this link cannot be read; showing the default layout.";
  }
  change(found ?? first, { keepAddress: true, about });
};
addEventListener("popstate", open);
rove(document.querySelector(".tools"), "button, select");
open();
