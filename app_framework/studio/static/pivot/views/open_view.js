// The saved view that is open: its name in the head of the page, with what can be done with it.
//
// An address outlives its page, so it names the version of the view that it began from, as `base`. Save replaces no other unasked.
import { addressOfPath } from "../../request.js";
import { el, one, openForm, openMenu } from "../dom.js";
import { fromHash, toHash, withRanking } from "../model/layout.js";
import { TakenError, changedMeanwhile, deleteView, fingerprintOf, listViews, nounOf, saveView } from "./views.js";

const LAYOUTS = { read: fromHash, write: (layout) => toHash({ ...withRanking(layout), view: null, base: null }) };

export class OpenView {
  #bases = new Set(); // the version of `view`, and those from which this page has saved its way to it
  #checked = null; // the name and the base for which the stored views were read last

  // `act.show(view, base)` opens a view, `act.name(name, base)` puts the open one into the layout, and
  // `act.say(text, buttons)` tells the reader something. A dashboard brings its own way to `read` and `write` what is stored.
  constructor(cube, act, { read, write } = LAYOUTS) {
    Object.assign(this, { cube, act, read, write, noun: nounOf(cube.name), view: null });
    this.place = one("view");
  }

  // Shows whether a layout is that of a saved view, and whether it has changed since.
  async update(layout) {
    const [isFirst, key] = [!this.layout, JSON.stringify([layout.view, layout.base])];
    const isKnown = key === this.#checked || (this.view?.name === layout.view && this.#bases.has(layout.base));
    [this.layout, this.#checked] = [layout, key];
    if (layout.view !== this.view?.name) this.#take(null);
    this.#draw();
    if (layout.view === null || isKnown) return;
    const named = (await this.list()).filter(({ name }) => name === layout.view);
    if (key !== this.#checked) return; // another view was opened meanwhile
    const found = named.find((view) => fingerprintOf(view) === layout.base || this.#isStored(view, layout));
    this.#take(found ?? named[0] ?? null);
    this.#draw();
    if (found && !this.#bases.has(layout.base)) this.act.name(found.name, fingerprintOf(found));
    if (found || !this.view || !layout.base) return;
    if (isFirst && fingerprintOf({ layout: this.write(this.layout) }) === layout.base) {
      await this.#open(this.view); // the reader has no changes to lose
      this.act.say(`${changedMeanwhile(this.view).message} This is the latest version.`);
    } else this.act.say(changedMeanwhile(this.view).message, [this.#offerLatest()]);
  }

  #take(view, bases = []) {
    [this.view, this.#bases] = [view, new Set(view ? [...bases, fingerprintOf(view)] : [])];
  }

  #open(view) {
    this.#take(view);
    return this.act.show(view, fingerprintOf(view));
  }

  async #readAgain(view) {
    return (await this.list()).find(({ name, isShared }) => name === view.name && isShared === view.isShared) ?? view;
  }

  #offerLatest() {
    const { view } = this;
    return ["Open the latest version", async () => this.#open(await this.#readAgain(view))];
  }

  #isStored(view, layout) {
    return !view.old && this.write(this.read(view.layout) ?? layout) === this.write(layout);
  }

  #draw() {
    this.place.hidden = !this.view;
    if (!this.view) return;
    const isSaved = this.#isStored(this.view, this.layout);
    const save = el("button", { type: "button", disabled: isSaved, title: isSaved ? "Nothing has changed" : null, onclick: () => this.save() }, "Save");
    this.place.replaceChildren(el("strong", { title: this.view.name }, this.view.name), save, el("button", { type: "button", onclick: () => this.saveAs() }, "Save as\u2026"));
  }

  list() {
    return listViews(this.cube, [this.cube.name], (problem) => this.act.say(problem));
  }

  async #keep(name, known) {
    const saved = await saveView(this.cube, { name, cube: this.cube.name, layout: this.write(this.layout) }, known);
    this.#take(saved, known ? this.#bases : []);
    this.act.name(name, fingerprintOf(saved));
    this.act.say(`Saved \u201c${name}\u201d. ${this.view.about}`);
  }

  async save() {
    const { name } = this.view;
    try {
      if (!this.layout.base) throw new TakenError(`The ${this.noun} \u201c${name}\u201d may have changed since this link was made.`);
      if (!this.#bases.has(this.layout.base)) throw changedMeanwhile(this.view);
      await this.#keep(name, this.view);
    } catch (error) {
      const replace = () => this.#keep(name).catch(({ message }) => this.act.say(message));
      this.act.say(error.message, error instanceof TakenError ? [["Replace it", replace], ["Save as\u2026", () => this.saveAs()], this.#offerLatest()] : [["Try again", () => this.save()]]);
    }
  }

  saveAs() {
    const name = el("input", { type: "text", maxlength: 80, required: true, autocomplete: "off", id: "view-name" });
    let taken = null; // the name for which the reader was asked
    name.addEventListener("input", () => (taken = null));
    openForm(`Save this ${this.noun}`, [el("label", { for: "view-name" }, "Enter its name"), name], "Save", async (button) => {
      const text = name.value.trim();
      if (!text) throw new Error(`A ${this.noun} needs a name.`);
      try {
        await this.#keep(text, taken === text ? undefined : null);
      } catch (error) {
        if (error instanceof TakenError) [taken, button.textContent] = [text, "Replace it"];
        throw error;
      }
    });
  }

  async remove(seen) {
    const view = await this.#readAgain(seen); // Undo also brings back what others have changed
    await deleteView(this.cube, view);
    if (this.view?.name === view.name) this.act.name(null, null);
    const undo = async () => {
      if (view.old) return;
      await saveView(this.cube, view, null);
      this.act.say(`The ${this.noun} \u201c${view.name}\u201d is back.`);
    };
    this.act.say(`The ${this.noun} \u201c${view.name}\u201d is deleted.`, view.old ? [] : [["Undo", () => undo().catch(({ message }) => this.act.say(message))]]);
  }

  async openMenu(button) {
    const views = await this.list();
    const act = (work) => () => Promise.resolve().then(work).catch((error) => this.act.say(error.message));
    const remove = () => openMenu(button, "Delete a view", views.map((view) => [`Delete ${view.name}`, act(() => this.remove(view))]));
    openMenu(button, "Views", [
      ...views.map((view) => [view.isShared ? view.name : `${view.name} (this browser)`, act(() => this.#open(view))]),
      ...(views.length ? [null] : []),
      ["Save this view\u2026", () => this.saveAs()],
      ...(views.length ? [["Delete a view\u2026", remove]] : []),
      ["Dashboards", () => location.assign(addressOfPath("/studio/dashboards"))],
    ]);
  }
}
