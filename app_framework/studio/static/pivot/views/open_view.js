// The saved view that is open: its name in the head of the page, with what can be done with it.
//
// An address outlives its page, so it names the version of the view that it began from, as `base`. Save replaces no other unasked.
import { addressOfPath } from "../../request.js";
import { el, one, openMenu } from "../dom.js";
import { fromHash, toHash, withRanking } from "../model/layout.js";
import { loadScript } from "../on_demand.js";
import { removeBorrowed } from "./borrowed.js";
import { openSaveForm } from "./save_form.js";
import { GoneError, TakenError, changedMeanwhile, deleteView, describeView, findView, fingerprintOf, goneMeanwhile, isBaseOf, isOwnVersion, isPrivateBase, isSameView, labelView, listViews, nounOf, saveView } from "./views.js";

const LAYOUTS = { read: fromHash, write: (layout) => toHash({ ...removeBorrowed(withRanking(layout)), view: null, base: null }) };

export class OpenView {
  #bases = new Set(); // the version of `view`, and those from which this page has saved its way to it
  #checked = null; // the name and the base for which the stored views were read last
  #renamed = []; // the views that this page has renamed, each with its `newName`, because Back leads to the former one
  #isSaving = false;

  // `act.show(view, base)` opens a view, `act.name(name, base)` puts the open one into the layout, `act.say(text, buttons,
  // {isError})` tells the reader something, and `act.list`, if there is one, is called when a view has come or gone.
  // A dashboard brings its own way to `read` and `write` what is stored.
  constructor(cube, act, { read, write } = LAYOUTS) {
    Object.assign(this, { cube, act, read, write, noun: nounOf(cube.name), view: null });
    this.place = one("view");
  }

  // Shows whether a layout is that of a saved view, and whether it has changed since.
  async update(layout) {
    const [isFirst, key] = [!this.layout, JSON.stringify([layout.view, layout.base])];
    const isKnown = key === this.#checked || (this.view?.name === layout.view && this.#bases.has(layout.base));
    [this.layout, this.#checked] = [layout, key];
    if (layout.view !== this.view?.name || (!isKnown && isPrivateBase(layout.base) === this.view.isShared)) this.#take(null);
    this.#draw();
    if (layout.view === null || isKnown) return;
    let problem = null;
    const views = await listViews(this.cube, [this.cube.name], (text) => (problem = text));
    if (key !== this.#checked) return; // another view was opened meanwhile
    if (problem && !isPrivateBase(layout.base)) {
      this.#checked = null;
      this.#fail(problem, [["Try again", () => (this.act.say(""), this.update(this.layout))]]);
      return;
    }
    const wanted = { cube: this.cube.name, name: layout.view, base: layout.base };
    const view = findView(views, wanted);
    if (view) await this.#compare(view, isFirst);
    else this.#leave(wanted);
  }

  async #compare(view, isFirst) {
    const { layout } = this;
    this.#take(view);
    this.#draw();
    if (this.#bases.has(layout.base)) return;
    if (isBaseOf(layout.base, view.layout) || this.#isStored(view, layout)) this.act.name(view.name, fingerprintOf(view));
    else if (isFirst && isBaseOf(layout.base, this.write(layout)) && !this.#hasBorrowed()) {
      await this.#open(view); // the reader has no changes to lose
      this.act.say(`${changedMeanwhile(view).message} This is the latest version.`);
    } else if (layout.base) this.act.say(changedMeanwhile(view).message, [this.#offerLatest()], { isError: !isOwnVersion(view) });
  }

  // Keeps a layout whose view is not there, without looking saved.
  #leave(wanted) {
    const newName = this.findNewName(wanted);
    if (newName) {
      this.act.name(newName, wanted.base);
      return;
    }
    this.act.name(null, null);
    // The link of a colleague may name a view that this reader never had.
    if (!isPrivateBase(wanted.base) && !this.cube.hides_views) this.#fail(`${goneMeanwhile(wanted).message} What you see is not saved.`);
  }

  findNewName(wanted) {
    return findView(this.#renamed, wanted)?.newName;
  }

  #take(view, bases = []) {
    [this.view, this.#bases] = [view, new Set(view ? [...bases, fingerprintOf(view)] : [])];
  }

  #open(view) {
    this.#take(view);
    return this.act.show(view, fingerprintOf(view));
  }

  #fail(text, buttons = []) {
    this.act.say(text, buttons, { isError: true });
  }

  #guard(work) {
    return () => Promise.resolve().then(work).catch(({ message }) => this.#fail(message));
  }

  #offerLatest() {
    const { view } = this;
    return ["Open the latest version", this.#guard(async () => {
      const latest = (await listViews(this.cube, [view.cube])).find((other) => isSameView(other, view));
      if (latest) await this.#open(latest);
      else this.#leave({ ...view, base: null });
    })];
  }

  #isStored(view, layout) {
    try {
      return this.write(this.read(view.layout) ?? layout) === this.write(layout);
    } catch {
      return false; // it is damaged, and Save repairs it
    }
  }

  #hasBorrowed() {
    return this.write(this.layout) !== this.write({ ...this.layout, borrowed: {} });
  }

  #draw() {
    this.place.hidden = !this.view;
    if (!this.view) return;
    const isSaved = this.#isStored(this.view, this.layout);
    const save = el("button", { type: "button", disabled: isSaved || this.#isSaving, title: isSaved ? "Nothing has changed" : null, onclick: () => this.save() }, "Save");
    const mark = this.view.isShared ? "" : el("small", { title: `Only you can see this ${this.noun}` }, "In this browser");
    this.place.replaceChildren(el("strong", { title: this.view.name }, this.view.name), mark, save, el("button", { type: "button", onclick: () => this.saveAs() }, "Save as\u2026"));
  }

  list() {
    return listViews(this.cube, [this.cube.name], (problem) => this.#fail(problem));
  }

  // `target` has the name, and perhaps `isShared`. `known` is that of `saveView`.
  async #keep(target, known) {
    const { view: opened } = this.layout;
    const leftOut = this.#hasBorrowed() ? ", without the dashboard\u2019s filters and period" : "";
    this.act.say("Saving\u2026");
    const saved = await saveView(this.cube, { ...target, cube: this.cube.name, layout: this.write(this.layout) }, known);
    if (this.layout.view === opened) { // the reader may have gone on to another view
      this.#take(saved, this.view && isSameView(this.view, saved) ? this.#bases : []);
      this.act.name(saved.name, fingerprintOf(saved));
    }
    this.act.say(`Saved \u201c${saved.name}\u201d${leftOut}. ${saved.about}`);
  }

  async save() {
    const { view } = this;
    await this.#saveOver(view, async () => {
      if (!this.layout.base) throw new TakenError(`The ${describeView(view)} may have changed since this link was made.`);
      if (!this.#bases.has(this.layout.base)) throw changedMeanwhile(view);
      await this.#keep(view, view);
    });
  }

  // Runs an attempt to save the open view, and offers what helps if it fails.
  async #saveOver(view, attempt) {
    if (this.#isSaving) return;
    this.#isSaving = true;
    this.#draw();
    try {
      await attempt();
    } catch (error) {
      const offer = (text, work) => [text, () => this.#saveOver(view, work)];
      const saveAs = ["Save as\u2026", () => this.saveAs()];
      let buttons = [offer("Try again", attempt)];
      if (error instanceof TakenError) buttons = [offer("Replace it", () => this.#keep(error.taken ?? view)), saveAs, this.#offerLatest()];
      if (error instanceof GoneError) buttons = [offer("Save it again", () => this.#keep(view, null)), saveAs];
      this.#fail(`Not saved. ${error.message}`, buttons);
    }
    this.#isSaving = false;
    this.#draw();
  }

  saveAs() {
    const name = el("input", { type: "text", maxlength: 80, required: true, autocomplete: "off", id: "view-name" });
    const about = this.#hasBorrowed() ? el("p", { class: "small" }, "The dashboard\u2019s filters and period are not saved with it.") : null;
    openSaveForm(`Save this ${this.noun}`, [el("label", { for: "view-name" }, "Enter its name"), name, about], async (accepted) => {
      if (!name.value.trim()) throw new Error(`A ${this.noun} needs a name.`);
      try {
        await this.#keep(accepted?.taken ?? { name: name.value.trim() }, accepted ? undefined : null);
      } catch (error) {
        this.act.say(""); // the dialog shows it
        throw error;
      }
    });
  }

  mayChange(view) {
    return !view.isShared || this.cube.may_change_views;
  }

  async rename(view) {
    const { openRenaming } = await loadScript("pivot/views/dialogs.js");
    await openRenaming(this.cube, view, (newName, text) => {
      const earlier = this.#renamed.map((other) => (other.newName === view.name ? { ...other, newName } : other));
      this.#renamed = [{ ...view, newName }, ...earlier.filter(({ name }) => name !== newName)];
      if (this.view && isSameView(this.view, view)) this.act.name(newName, this.layout.base);
      this.act.say(text);
    });
  }

  // `leave` is called instead of keeping the layout of the open view.
  async remove(seen, leave = () => this.act.name(null, null)) {
    const { confirmDeletion } = await loadScript("pivot/views/dialogs.js");
    await confirmDeletion(this.cube, seen, async (view) => {
      await deleteView(this.cube, view);
      if (this.view && isSameView(this.view, view)) leave();
      const undo = async () => {
        try {
          await saveView(this.cube, view, null);
          this.act.say(`The ${describeView(view)} is back.`);
          this.act.list?.();
        } catch ({ message }) {
          this.#fail(`The ${describeView(view)} is still deleted. ${message}`, [["Try again", undo]]);
        }
      };
      this.act.say(`The ${describeView(view)} is deleted.`, [["Undo", undo]]);
    });
  }

  async openMenu(button) {
    const views = await this.list();
    const own = views.filter((view) => this.mayChange(view));
    const offer = (verb, work) => [`${verb} a view\u2026`, () => openMenu(button, `${verb} a view`, own.map((view) => [`${verb} ${labelView(view)}`, this.#guard(() => work(view))]))];
    openMenu(button, "Views", [
      ...views.map((view) => [labelView(view), this.#guard(() => this.#open(view))]),
      ...(views.length ? [null] : []),
      ["Save this view\u2026", () => this.saveAs()],
      ...(own.length ? [offer("Rename", (view) => this.rename(view)), offer("Delete", (view) => this.remove(view))] : []),
      ["Dashboards", () => location.assign(addressOfPath("/studio/dashboards"))],
    ]);
  }
}
