// The saved view that is open: its name in the head of the page, with what can be done with it.
import { addressOfPath } from "../../request.js";
import { el, one, openForm, openMenu } from "../dom.js";
import { fromHash, toHash } from "../model/layout.js";
import { TakenError, deleteView, listViews, nounOf, saveView } from "./views.js";

const LAYOUTS = { read: fromHash, write: (layout) => toHash({ ...layout, view: null }) };

export class OpenView {
  // `act.show(view)` opens a view, `act.name(name)` puts the name of the open one into the layout, and
  // `act.say(text, buttons)` tells the reader something. A dashboard brings its own way to `read` and `write` what is stored.
  constructor(cube, act, { read, write } = LAYOUTS) {
    Object.assign(this, { cube, act, read, write, noun: nounOf(cube.name), view: null });
    this.place = one("view");
  }

  // Shows whether a layout is that of a saved view, and whether it has changed since.
  async update(layout) {
    this.layout = layout;
    if (layout.view !== null && this.view?.name !== layout.view) {
      const found = (await this.list()).find(({ name }) => name === layout.view) ?? null;
      if (this.layout.view !== layout.view) return; // another view was opened meanwhile
      this.view = found;
    }
    if (layout.view === null) this.view = null;
    this.place.hidden = !this.view;
    if (!this.view) return;
    const isSaved = !this.view.old && this.write(this.read(this.view.layout) ?? this.layout) === this.write(this.layout);
    const save = el("button", { type: "button", disabled: isSaved, title: isSaved ? "Nothing has changed" : null, onclick: () => this.save() }, "Save");
    this.place.replaceChildren(el("strong", { title: this.view.name }, this.view.name), save, el("button", { type: "button", onclick: () => this.saveAs() }, "Save as\u2026"));
  }

  list() {
    return listViews(this.cube, [this.cube.name], (problem) => this.act.say(problem));
  }

  async #keep(name, known) {
    this.view = await saveView(this.cube, { name, cube: this.cube.name, layout: this.write(this.layout) }, known);
    this.act.name(name);
    this.act.say(`Saved \u201c${name}\u201d. ${this.view.about}`);
  }

  async save() {
    const { name } = this.view;
    try {
      await this.#keep(name, this.view);
    } catch (error) {
      const replace = () => this.#keep(name).catch(({ message }) => this.act.say(message));
      this.act.say(error.message, error instanceof TakenError ? [["Replace it", replace], ["Save as\u2026", () => this.saveAs()]] : [["Try again", () => this.save()]]);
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

  async remove(view) {
    await deleteView(this.cube, view);
    if (this.view?.name === view.name) this.act.name(null);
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
      ...views.map((view) => [view.isShared ? view.name : `${view.name} (this browser)`, act(() => this.act.show(view))]),
      ...(views.length ? [null] : []),
      ["Save this view\u2026", () => this.saveAs()],
      ...(views.length ? [["Delete a view\u2026", remove]] : []),
      ["Dashboards", () => location.assign(addressOfPath("/studio/dashboards"))],
    ]);
  }
}
