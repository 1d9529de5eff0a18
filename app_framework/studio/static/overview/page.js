// The overview of a cube: key figures with their trends, and the top members of its main levels. One request has all its numbers.
import { describeDefaults } from "../charts/caption.js";
import { copyText, drawLabel, el, one, openForm, openMenu } from "../pivot/dom.js";
import { entryOf } from "../pivot/model/entries.js";
import { fieldsOf, hasLevel, splitterOfCaptions } from "../pivot/model/fields.js";
import { isNumeric, writeDays } from "../pivot/model/format.js";
import { EMPTY, fromHash, toHash } from "../pivot/model/layout.js";
import { loadScript, reportFailedLoads } from "../pivot/on_demand.js";
import { PeriodControl } from "../pivot/period/control.js";
import { PeriodError, dateOf } from "../pivot/period/period.js";
import { findOldestVersions } from "../pivot/period/plan.js";
import { describeAway, describeMissing, listHints } from "../pivot/query/answer.js";
import { areOfOneVersion } from "../pivot/query/queries.js";
import { addressOfPath } from "../request.js";
import { COMPARED, addressOfPivot, adoptBranch, pageOf, readState, writeState } from "./address.js";
import { askAll } from "./batch.js";
import { BranchChoice } from "./branch_choice.js";
import { isHistoric, withFields } from "./cubes.js";
import { drawDoubt } from "./doubt.js";
import { askForTrend, planFigures, spanOf, withTrend } from "./figures.js";
import { FilterBar } from "./filter_bar.js";
import { KeyFigure } from "./key_figure.js";
import { LiveLoader } from "./live.js";
import { Ranking, toggleMember } from "./ranking.js";

const [MEASURES_MAX, LEVELS_MAX] = [8, 12];
const MEASURES_FIRST = 4;
const SLOW_MS = 200; // of one query on the node

const root = document.querySelector("[data-overview]");
const cube = withFields(JSON.parse(root.dataset.overview));
// `define` has the fields of the link, as in a pivot table. Those that add up come first, like the reader's measures in a model.
const defaultsFor = (define) => {
  const sums = [...fieldsOf(cube, define).values()].filter(({ definition, additive }) => definition && additive).map(({ name }) => name);
  const measures = [...sums, ...cube.overview.measures].slice(0, MEASURES_FIRST);
  return { where: {}, period: cube.dates.length ? COMPARED : {}, ...cube.overview, measures, by: null, define: {}, branch: null };
};
// Only a cube with several currencies pays for their script.
const { AmountsByCurrency } = cube.currencies ? await loadScript("overview/currencies.js") : {};
const listMeasures = (fields) => [...fields.values()].filter(({ role, visible, type }) => role === "measure" && visible && isNumeric(type));
const listLevels = (fields) => [...fields.values()].filter(({ role, visible, slicing, measured, elements }) => role === "level" && visible && !slicing && !measured && !elements);
const addressOf = (next) => writeState(next, defaultsFor(next.define));
const [figures, rankings] = [new Map(), new Map()];
const known = new Map(); // the answers on the page
let state = defaultsFor({});
let [plan, planned] = [null, null]; // the plan of the period, and the state that it is for
let isSlow = false;
let explained = null; // the layout and the versions of the key figures on the page

const say = (name, text, ...more) => {
  one(name).replaceChildren(text, ...more);
  one(name).hidden = !text;
};
reportFailedLoads((text) => say("link-problem", text));
const isByCurrency = (name) => Object.hasOwn(cube.currencies ?? {}, name);
const rankedBy = () => (state.measures.includes(state.by) ? state.by : state.measures.find((name) => !isByCurrency(name)) ?? state.measures[0]);

// The layout of a pivot table with the page's filters and period.
const layoutOf = (values, more = {}) => {
  const { compare, grain, ...period } = state.period;
  return { ...EMPTY, values, where: state.where, define: state.define, branch: state.branch, period: Object.keys(period).length ? period : null, ...more };
};
const overTime = (values) => {
  const layout = withTrend(cube, layoutOf(values), state.period, state.period.grain ?? plan?.trend.grain);
  return layout.rows.length ? { ...layout, chart: "line" } : { ...layout, rows: state.levels.slice(0, 1) };
};
// A level is ranked by a measure whose fact tables have it, and if possible also the levels of the filters.
const measureFor = (level) => {
  const measures = [rankedBy(), ...state.measures, ...listMeasures(cube.fields).map(({ name }) => name)];
  const findWith = (levels) => measures.find((name) => levels.every((each) => !cube.fields.has(each) || hasLevel(cube.fields.get(name), cube.fields.get(each), cube.fields)));
  return findWith([level, ...Object.keys(state.where)]) ?? findWith([level]) ?? rankedBy();
};
const byLevel = (level) => layoutOf([measureFor(level)], { rows: [level], sort: { by: measureFor(level), at: [], descending: true } });

const describeDates = ({ days, earlierDays, notes }) => {
  const defaults = describeDefaults({ ...EMPTY, where: state.where }, cube.fields);
  return [[days ?? spanOf(plan), earlierDays].filter(Boolean).map(writeDays).join(" vs. "), ...notes, ...defaults].filter(Boolean).join(" \u00b7 ");
};

const showFigures = (found, [{ versions }]) => {
  // A filter by a part of the date moves with a range, while an explanation has the same filters for both periods.
  const hasReasons = !found.days || !Object.keys(state.where).some((level) => cube.fields.get(level)?.date === dateOf(cube, state.period).name);
  explained = { layout: layoutOf([]), versions };
  for (const each of found.figures) figures.get(each.field.name).figure.show({ ...each, hasReasons });
  one("dates").textContent = describeDates(found);
};

const load = async (signal, hasNewData) => {
  if (hasNewData) known.clear();
  const scenario = state.branch && await loadScript("overview/versus_master.js");
  signal.throwIfAborted();
  const key = JSON.stringify([state.period, state.where, state.measures, state.define, state.branch]);
  if (hasNewData || key !== planned) {
    const found = await askForTrend(cube, layoutOf(state.measures), state.period, signal);
    signal.throwIfAborted();
    [plan, planned] = [found, key];
    showLinks();
  }
  const [layout, lists] = [layoutOf(state.measures), [...rankings.values()]];
  const ranked = new Map(lists.map((each) => [each, layoutOf([measureFor(each.field.name)])]));
  const { queries, read } = planFigures(cube, layout, state.period, plan);
  const withChoice = lists.filter((each) => each.queryOfChosen(ranked.get(each)));
  const byCurrency = [...figures.values()].map(({ amounts }) => amounts).filter(Boolean);
  const ofLists = [...lists.map((each) => each.queryFor(ranked.get(each))), ...withChoice.map((each) => each.queryOfChosen(ranked.get(each))), ...byCurrency.map((each) => each.queryFor(layoutOf([each.measure])))].map((query) => ({ cube, query }));
  let answers = [];
  // On a large cube, the key figures of a click do not wait for the lists.
  if (isSlow && !hasNewData) {
    const first = await askAll(queries, signal);
    signal.throwIfAborted();
    showFigures(read(first), first);
    one("figures").classList.add("fresh");
    answers = [...first, ...await askAll(ofLists, signal, known)];
  }
  if (!answers.length || !areOfOneVersion(answers)) answers = await askAll([...queries, ...ofLists], signal, known);
  signal.throwIfAborted();
  isSlow = answers.some(({ elapsed_ms: elapsed }) => elapsed > SLOW_MS);
  const shown = read(answers.slice(0, queries.length));
  const answersOf = (list, at) => [answers[queries.length + at], withChoice.includes(list) ? answers[queries.length + lists.length + withChoice.indexOf(list)] : null];
  const compared = scenario && await scenario.compareWithMaster(cube, layout, shown.days, signal, lists.map((list, at) => list.layoutOfShown(ranked.get(list), answersOf(list, at))));
  signal.throwIfAborted();
  shown.figures.forEach((figure, at) => (figure.versusMaster = compared?.figures[at]));
  showFigures(shown, answers);
  byCurrency.forEach((each, at) => each.show(answers.at(at - byCurrency.length), shown.figures.find(({ field }) => field.name === each.measure).total));
  lists.forEach((list, at) => {
    const [top, chosen] = answersOf(list, at);
    list.show(top, ranked.get(list), chosen, rankedBy(), compared?.differences[at]);
  });
  const marked = answers.find(({ partial }) => partial);
  say("problem", marked ? `These numbers are partial. ${describeMissing(marked)}` : "");
  say("hints", listHints(answers).join(" "));
  root.dataset.ready = "";
  const followed = { layout: withTrend(cube, layout, state.period), versions: findOldestVersions(answers[0], plan) };
  return compared ? scenario.followBoth(followed, compared) : followed;
};

const fail = (error) => {
  if (error.status === undefined && !(error instanceof PeriodError)) console.error(error);
  for (const { figure, amounts } of figures.values()) {
    figure.clear();
    amounts?.show({}, null);
  }
  for (const each of rankings.values()) each.show({ message: "" }, layoutOf([rankedBy()]), null, rankedBy());
  const reset = !error.isPassing && location.hash.length > 1 ? [" ", el("button", { type: "button", onclick: () => change(defaultsFor({})) }, "Reset")] : [];
  say("problem", `${describeAway(error)}${error.isPassing ? " Retrying automatically." : ""}`, ...reset);
  root.dataset.ready = "";
};

const loader = new LiveLoader(cube, one("numbers"), { load, fail, tellAway: (isAway) => say("away", isAway ? "Live updates are paused. Retrying automatically." : "") });
const filters = new FilterBar(one("filters"), () => [cube], (where) => change({ ...state, where }));
// A cube without a main date begins to compare when the reader chooses a date.
const choosePeriod = (period) => change({ ...state, period: !cube.dates.length && period.date && !state.period.date ? { ...period, ...COMPARED } : period });
const control = new PeriodControl(cube, choosePeriod, { withoutGrain: "Automatic grain" });
control.latest.checked = isHistoric(cube);
const branches = new BranchChoice((branch) => change({ ...state, branch }));
one("filters").before(branches.element, control.element);

// Makes a place have one part for each name, and keeps those that it has.
const arrange = (place, parts, names, create) => {
  if (parts.size && names.join("\n") === [...parts.keys()].join("\n")) return;
  const next = names.map((name) => [name, parts.get(name) ?? create(name)]);
  parts.clear();
  for (const [name, part] of next) parts.set(name, part);
  place.replaceChildren(...next.map(([, { element }]) => element));
  place.dataset.count = names.length;
};
// A sum leads the default figures, which could move a switched card away from under the pointer, or push another one out.
const keepFigures = () => history.replaceState(null, "", writeState(state, { ...defaultsFor(state.define), measures: [] }));
const explain = async (field, shown) => {
  const { layout, versions } = explained;
  (await loadScript("overview/reasons.js")).explainFigure(cube, { ...layout, values: [field.name] }, field, shown, versions);
};
const createFigure = (name) => {
  const { caption, description } = cube.fields.get(name);
  const [figure, link] = [new KeyFigure(explain), el("a", { title: description ?? caption }, drawLabel(splitterOfCaptions(cube.fields)(caption)))];
  figure.change.after(drawDoubt(cube, name, keepFigures) ?? "");
  const amounts = isByCurrency(name) ? new AmountsByCurrency(cube, name, (level, member) => filters.set(level, [member])) : null;
  return { figure, amounts, link, element: el("section", { class: "tile", "aria-label": caption }, el("header", {}, el("h3", {}, link)), amounts?.element ?? null, figure.element) };
};
const createRanking = (level) => new Ranking(cube, level, (member) => filters.set(level, toggleMember(entryOf(state.where, level), member)));

const change = (next, { keepAddress = false } = {}) => {
  if (JSON.stringify(next.define) !== JSON.stringify(state.define)) rankings.clear();
  if (next.branch !== state.branch) known.clear(); // nobody has followed the other branch
  state = next;
  cube.fields = fieldsOf(cube, state.define);
  if (!keepAddress) history.pushState(null, "", addressOf(state));
  say("told", "");
  say("link-problem", "");
  filters.update(state.where, state.branch);
  branches.update(state.branch, [cube]);
  one("differences").hidden = !state.branch;
  control.update(state.period);
  arrange(one("figures"), figures, state.measures, createFigure);
  arrange(one("rankings"), rankings, state.levels, createRanking);
  one("ranked").hidden = !state.levels.length;
  one("by").replaceChildren(...state.measures.map((name) => new Option(cube.fields.get(name).caption, name, false, name === rankedBy())));
  one("figures").classList.remove("fresh");
  loader.run();
  showLinks();
};

const showLinks = () => {
  try {
    for (const [name, { link }] of figures) link.href = addressOfPivot(cube.name, overTime([name]));
    for (const [name, { amounts }] of figures) amounts?.link.setAttribute("href", addressOfPivot(cube.name, layoutOf([name], { rows: [amounts.level] })));
    for (const [level, each] of rankings) each.linkTo(addressOfPivot(cube.name, byLevel(level)));
    one("to-pivot").href = addressOfPivot(cube.name, { ...overTime(state.measures), chart: null });
  } catch {
    one("to-pivot").href = pageOf(cube.name); // the period is wrong, which the load reports
  }
};

const customize = () => {
  const choices = (legend, fields, chosen) => el("fieldset", {}, el("legend", {}, legend), el("div", { class: "choices" }, fields.map(({ name, caption }) => el("label", {}, el("input", { type: "checkbox", value: name, checked: chosen.includes(name) }), ` ${caption}`))));
  const parts = [choices("Key figures", listMeasures(cube.fields), state.measures), choices("Top members of", listLevels(cube.fields), state.levels)];
  openForm("Customize the overview", parts, "Apply", () => {
    const [ownMeasures, ownLevels] = parts.map((part) => [...part.querySelectorAll(":checked")].map(({ value }) => value));
    if (!ownMeasures.length || ownMeasures.length > MEASURES_MAX) throw new Error(`Select 1 to ${MEASURES_MAX} key figures.`);
    if (ownLevels.length > LEVELS_MAX) throw new Error(`Select at most ${LEVELS_MAX} levels.`);
    change({ ...state, measures: ownMeasures, levels: ownLevels });
  }).classList.add("customize");
};

// The dashboard has the filters and the period, so its cards have none of their own.
const toDashboard = () => {
  const card = (title, as, layout) => ({ cube: cube.name, title, as, layout: toHash({ ...layout, where: {}, period: null, branch: null }) });
  const cards = [
    ...state.measures.map((name) => card(cube.fields.get(name).caption, "figure", layoutOf([name]))),
    ...state.levels.map((level) => card(`${cube.fields.get(measureFor(level)).caption} by ${cube.fields.get(level).caption}`, "chart", { ...byLevel(level), top: 10, chart: "horizontal" })),
  ];
  location.assign(addressOfPath("/studio/dashboards") + writeState({ ...state, cards }, { cards: [], where: {}, period: COMPARED, branch: null }));
};

// The dialogs of fields change a layout, whose values are the key figures and whose rows are the levels of the lists.
const stateOf = ({ values, rows, where, define }) => ({ ...state, measures: values.length ? values : defaultsFor(define).measures, levels: rows, where, define });
const asPivot = {
  get layout() {
    return layoutOf(state.measures, { rows: state.levels });
  },
  write: (layout) => addressOf(stateOf(layout)),
  show: (layout) => {
    for (const kept of [figures, rankings, known]) kept.clear(); // a name may have another meaning now
    change(stateOf(layout));
  },
};

// A new measure becomes the first key figure. It takes the place of the last one, unless the reader has chosen them.
const addMeasure = async () => {
  const most = state.measures.join() === defaultsFor(state.define).measures.join() ? MEASURES_FIRST : MEASURES_MAX;
  (await loadScript("pivot/own/kept_fields.js")).openMeasure(cube, asPivot.layout, undefined, (next) => {
    const added = next.values.slice(-1).filter((name) => listMeasures(fieldsOf(cube, next.define)).some((field) => field.name === name));
    asPivot.show({ ...next, values: [...added, ...state.measures].slice(0, most) });
  });
};

const copyLink = async () => {
  await copyText(location.href);
  say("told", "Link copied.");
};
const acts = {
  customize,
  measure: addMeasure,
  more: (button) => openMenu(button, "More", [["Customize\u2026", customize], ["New measure\u2026", addMeasure], ["Copy link", copyLink], ["Turn into a dashboard", toDashboard], ["Print", () => print()], null, ["Reset", () => change({ ...defaultsFor(state.define), define: state.define, branch: state.branch })]]),
  save: async () => (await loadScript("pivot/views/application.js")).saveAsApplication(cube, asPivot.layout, (text) => say("told", text)),
  model: async () => (await loadScript("pivot/own/model_dialog.js")).editModel(cube, asPivot),
};
document.addEventListener("click", ({ target }) => {
  const button = target.closest?.("[data-act]");
  if (!button) return;
  say("link-problem", "");
  acts[button.dataset.act](button);
});
one("by").addEventListener("change", ({ target }) => change({ ...state, by: target.value }));
document.querySelector("[data-cubes]")?.addEventListener("change", ({ target }) => location.assign(target.value));

const open = () => {
  adoptBranch();
  // `/studio/cubes` leads here, and its links may have the layout of a pivot table.
  if (/[#&](rows|columns|values|layout)=/.test(location.hash)) return location.replace(pageOf(cube.name) + location.hash);
  let [found, problem] = [defaultsFor({}), ""];
  try {
    const define = fromHash(toHash({ ...EMPTY, define: readState(location.hash, found).define }))?.define ?? {};
    const [read, fields] = [{ ...readState(location.hash, defaultsFor(define)), define }, fieldsOf(cube, define)];
    const keep = (names, fields, most) => [...new Set(names)].filter((name) => fields.some((field) => field.name === name)).slice(0, most);
    found = { ...read, measures: keep(read.measures, listMeasures(fields), MEASURES_MAX), levels: keep(read.levels, listLevels(fields), LEVELS_MAX) };
    if (found.measures.length < read.measures.length || found.levels.length < read.levels.length) problem = "Some fields in this link are not in this cube, or there are too many.";
    if (!found.measures.length) found.measures = cube.overview.measures;
  } catch {
    problem = "The settings in this link cannot be read; showing the default overview.";
  }
  change(found, { keepAddress: true });
  return say("link-problem", problem);
};
addEventListener("popstate", open);
open();
