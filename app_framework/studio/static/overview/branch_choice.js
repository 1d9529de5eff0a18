// The choice of the branch that an overview or a dashboard shows.
import { el } from "../pivot/dom.js";
import { MASTER } from "../pivot/model/branches.js";

export class BranchChoice {
  // `change(branch)` gets the next branch; null for master.
  constructor(change) {
    this.element = el("select", { class: "branch", "aria-label": "Branch", "data-testid": "branch", hidden: true, onchange: ({ target }) => change(target.value || null) });
  }

  // A link may name a branch that is not among those of the cubes. Its numbers are refused then.
  // Without a choice, the cards of a dashboard show the branches of their views, which may not be master.
  update(branch, cubes, hasOwnBranches = false) {
    const names = new Set([...cubes.flatMap(({ branches = [] }) => branches), ...(branch ? [branch] : [])]);
    this.element.replaceChildren(new Option(`Branch: ${hasOwnBranches ? "as in each card" : MASTER}`, ""), ...[...names].map((name) => new Option(`Branch: ${name}`, name)));
    this.element.value = branch ?? "";
    this.element.hidden = !names.size;
    this.element.classList.toggle("chosen", Boolean(branch));
  }
}
