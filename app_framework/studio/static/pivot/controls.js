// Everything around the pivot table that changes or exports it: the fields, the period, the tools and the menus of cells.
import { listBranchLevels } from "./model/branches.js";
import { request } from "../request.js";
import { offerBranches } from "./branch_list.js";
import { copyText, one, openMenu, rove, select } from "./dom.js";
import { Questions } from "./drill/questions.js";
import { entryOf } from "./model/entries.js";
import { CHARTS, EMPTY, fromHash, nameOfTop, toHash, withFilter } from "./model/layout.js";
import { loadScript } from "./on_demand.js";
import { besideMaster, findBranch, toOneBranch } from "./model/scenario.js";
import { FieldPanel } from "./panel/fields.js";
import { PeriodControl } from "./period/control.js";
import { periodOf, withPeriod } from "./period/in_layout.js";
import { Follower } from "./query/follow.js";
import { Reloads } from "./query/reloads.js";
import { printWhole } from "./table/print.js";
import { OpenView } from "./views/open_view.js";

export { loadColumns } from "./own/columns.js";

const TOPS = [5, 10, 20, 50];
const loadOwn = () => loadScript("pivot/own/kept_fields.js");

const STATUS_TIMEOUT_MS = 5_000;

export class Controls {
  // `page` has the cube, the table, the first layout, `layout` and `shown` as they are now, and the functions of page.js.
  constructor(page) {
    const { cube, table, change, tell } = page;
    this.page = page;
    this.questions = new Questions(cube, table, {
      change,
      say: tell,
      versions: () => page.shown.answers[0].versions,
      showRows: async (cell, name) => (await loadScript("pivot/drill/rows.js")).showRows(cell, name),
      editRows: cube.may_plan && ((...cell) => this.#plan().then((planner) => planner.editCell(...cell)).catch((error) => page.showError(error.message))),
      prove: async (cell) => (await loadScript("pivot/table/export_menu.js")).saveProof(cell, page),
      explain: async (...question) => (await loadScript("pivot/drill/change.js")).explainChange(...question),
    });
    this.panel = new FieldPanel(cube, one("fields"), one("shelves"), {
      change,
      filter: (name) => this.#filter(name),
      measure: (name) => this.#editMeasure(name),
      ranges: async (name) => (await loadOwn()).openRanges(cube, page.layout, name, page.renew),
      deleteField: (name) => loadOwn().then(({ deleteOwn }) => deleteOwn(cube, page.layout, name)).then(page.renew, (error) => page.showError(error.message)),
      model: async (name) => (await loadScript("pivot/own/model_dialog.js")).editModel(cube, { get layout() { return page.layout; }, show: page.renew, write: toHash }, name),
    });
    this.period = new PeriodControl(cube, (next) => change(withPeriod(page.layout, next, cube)), { hasFold: false });
    one("time").replaceWith(this.period.element);
    this.openView = new OpenView(cube, {
      show: async (view, base) => change({ ...await page.besideModel(fromHash(view.layout)), view: view.name, base }),
      name: (view, base) => change({ ...page.layout, view, base }, { isStep: false }),
      say: tell,
    });
    this.lastSeen = new Date();
    this.reloads = new Reloads(cube);
    this.follower = new Follower(cube, (news) => this.#takeNews(news));
    this.#connectTools();
    printWhole(table, one("printed"));
  }

  update(layout) {
    this.panel.update(layout);
    this.period.update(periodOf(layout, this.page.cube), layout);
    this.openView.update(layout);
    if (this.planner || (this.page.cube.may_plan && (layout.branch || listBranchLevels(layout).length))) this.#plan().then((planner) => planner.update());
    const { where, branch } = toOneBranch(layout);
    one("to-overview").hash = toHash({ ...EMPTY, where, branch, define: layout.define, period: layout.period && { compare: "previous", ...layout.period } });
    select(one("top"), layout.top ?? "", "");
    for (const option of one("top").options) if (option.value) option.text = `${nameOfTop(layout.top && layout.sort)} ${option.value}`;
    one("charts").value = layout.chart ?? "";
    select(one("branch"), layout.branch ?? "", `Branch: ${layout.branch}`);
    one("branch").hidden = one("branch").length < 2 || listBranchLevels(layout).length > 0;
    one("branch").classList.toggle("chosen", layout.branch !== null);
  }

  // Returns the result of `load()`, which includes the last change that the page has heard of.
  watch(controller, layout, load, options) {
    clearTimeout(this.catching);
    return this.reloads.run(controller, load, { ...options, news: this.follower.findNews(layout) });
  }

  follow({ layout, signal, versions }) {
    this.reloads.note(signal, versions);
    this.follower.follow(layout);
    const pause = this.reloads.findPauseMs(this.follower.news);
    if (pause !== null) this.catching = setTimeout(this.page.refresh, pause);
  }

  async #plan() {
    const { Planner } = await loadScript("scenarios/planner.js");
    this.planner ??= new Planner(this.page, this.rereadBranches);
    return this.planner;
  }

  async #editMeasure(name) {
    await (await loadOwn()).openMeasure(this.page.cube, this.page.layout, name, this.page.renew);
  }

  async #filter(name) {
    const { editFilter, editRange } = await loadScript("pivot/panel/filter_dialog.js");
    const { cube, layout, change } = this.page;
    const kind = cube.fields.get(name)?.role === "measure" ? "having" : "where";
    const set = (filter) => change(withFilter(this.page.layout, name, filter, kind));
    return kind === "having" ? editRange(cube, entryOf(layout.having, name), name, set) : editFilter(cube, layout, name, set);
  }

  // Asks again after a commit, and says when the node is away.
  async #takeNews({ problem, away: isAway, isBack }) {
    const away = one("away");
    if (isAway) {
      const { ok: isThere, status } = await request("/studio/status", { isPoll: true, signal: AbortSignal.timeout(STATUS_TIMEOUT_MS) }).catch(() => ({}));
      away.textContent = isThere ? "Live updates are paused, perhaps because too many pages are open. Retrying automatically." : `${status === 401 ? "Your session has ended." : "The node cannot be reached."} The table is from ${this.lastSeen.toLocaleTimeString()}; retrying automatically.`;
    } else this.lastSeen = new Date();
    away.hidden = !this.follower.isAway;
    const { layout, shown, refresh } = this.page;
    if (isAway || !layout.values.length) return;
    if (isBack || problem || !shown || this.reloads.lacks(this.follower.news)) refresh();
  }

  #openMore(button) {
    const { cube, layout, first, change, say } = this.page;
    const { rows, columns, totals } = layout;
    openMenu(button, "More", [
      ...(findBranch(layout) ? [["Compare with master", () => change(besideMaster(layout, cube.fields))]] : []),
      ["Swap rows and columns", () => change({ ...layout, rows: columns, columns: rows, sort: null, toggled: [], depth: null })],
      [totals ? "Hide totals" : "Show totals", () => change({ ...layout, totals: !totals })],
      ["New measure\u2026", () => this.#editMeasure()],
      ["Show query", async () => (await loadScript("pivot/query/query_dialog.js")).showQuery(cube, this.page.shown?.grid, layout).catch((error) => say(error.message))],
      null,
      ["Reset", () => change(first)],
    ]);
  }

  #connectTools() {
    const { page } = this;
    const { cube, table, change, tell, showError } = page;
    const acts = {
      cancel: page.cancel,
      scenarios: async (button) => (await this.#plan()).openMenu(button),
      views: (button) => this.openView.openMenu(button),
      export: async (button) => {
        const { openExports } = await loadScript("pivot/table/export_menu.js");
        tell(""); // an earlier attempt may have failed
        if (page.shown) openExports(button, page);
      },
      skip: () => table.focus(),
      more: (button) => this.#openMore(button),
      save: async () => (await loadScript("pivot/views/application.js")).saveAsApplication(cube, page.layout, tell),
      tab: ({ value }) => {
        one("stage").dataset.tab = value;
        for (const tab of document.querySelectorAll("[data-act=tab]")) tab.setAttribute("aria-pressed", tab.value === value);
        table.refresh();
      },
      fields: (button) => button.setAttribute("aria-expanded", button.closest("[data-pivot]").classList.toggle("open-fields")),
      fold: (button) => button.setAttribute("aria-expanded", button.ariaExpanded !== "true"),
      link: async () => {
        await copyText(new URL(toHash(page.layout), location.href).href);
        tell("Link copied.");
      },
    };
    // The table comes before this script, and a click would have been lost until now.
    for (const button of document.querySelectorAll("button[data-act]:disabled")) button.disabled = false;
    document.addEventListener("click", async ({ target }) => {
      const button = target.closest?.("[data-act]");
      try {
        await acts[button?.dataset.act]?.(button);
      } catch (error) {
        showError(error.message);
      }
    });
    const onChoice = (name, changed) => one(name).addEventListener("change", ({ target }) => change({ ...page.layout, ...changed(target.value || null, page.layout) }));
    onChoice("top", (top, { sort, top: before }) => ({ top: top && Number(top), sort: before !== null ? sort : sort?.by ? { ...sort, descending: true } : null }));
    onChoice("charts", (chart) => ({ chart }));
    onChoice("branch", (branch) => ({ branch }));
    this.rereadBranches = offerBranches(cube, one("branch"), (hasNewField) => {
      if (hasNewField) this.panel.build();
      this.update(page.layout);
    });
    onChoice("zone", (zone) => ({ zone }));
    one("top").append(...TOPS.map((top) => new Option(`Top ${top}`, top)));
    one("charts").append(...Object.entries(CHARTS).map(([kind, name]) => new Option(name, kind)));
    const own = Intl.DateTimeFormat().resolvedOptions().timeZone;
    for (const zone of ["UTC", own]) if (zone !== (cube.time_zone ?? "UTC")) select(one("zone"), zone, zone);
    one("zone").value = page.layout.zone ?? "";
    document.querySelector("[data-cubes]")?.addEventListener("change", ({ target }) => location.assign(target.value));
    rove(document.querySelector(".tools"), "button, select");
  }
}
