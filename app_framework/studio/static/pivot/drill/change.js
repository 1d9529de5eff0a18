// The dialog that explains a change: the members that moved a measure between two periods, by level.
import { el } from "../dom.js";
import { writerOf } from "../model/format.js";
import { describeMissing, listHints } from "../query/answer.js";
import { post } from "../query/queries.js";
import { loadStyles } from "../style_sheets.js";

await loadStyles("drill/dialogs.css");

const signed = (write) => (value) => `${Number(value) > 0 ? "+" : ""}${write(value)}`;

// Explains the `number` that a measure has. The question has the filters of the periods, `from` and `to`, their names, and the scope
// of both. It may be a promise, and have a `remark` about the periods.
export const explainChange = async ({ cube, measure: field, versions, number }, promised) => {
  const [write, change] = [writerOf(field), signed(writerOf({ ...field, isDifference: true }))];
  const closed = new AbortController();
  const note = el("p", { role: "status" }, "Running query\u2026");
  const place = el("div", { class: "scroll rows", tabindex: 0, role: "region", "aria-label": "Reasons" });
  const title = el("h2", { id: "change-title" }, `Why did ${field.caption} change?`);
  const dialog = el("dialog", { class: "told", "aria-labelledby": "change-title", "data-testid": "change" },
    el("form", { method: "dialog" }, title, el("button", {}, "Close")), note, place);
  dialog.addEventListener("close", () => {
    closed.abort();
    dialog.remove();
  });
  document.body.append(dialog);
  dialog.showModal();
  try {
    const { names: [from, to], remark, ...question } = await promised;
    if (question.branch) title.append(` (branch ${question.branch})`);
    const ask = async (more) => (await post(cube, "explain-change", { measure: field.name, ...question, version: versions, ...more }, { signal: closed.signal, accept: "application/json" })).json();
    const answer = await ask();
    const own = Number(number ?? 0);
    if (Math.abs(answer.after - own) > 1e-9 * Math.abs(own)) throw new Error(`${field.caption} also depends on rows outside of this cell, as a share or a running total does, so its change cannot be broken down.`);
    note.replaceChildren(`${from}: `, el("strong", {}, write(answer.before) || "none"), ` \u2192 ${to}: `, el("strong", {}, write(answer.after) || "none"), `. Change: ${change(answer.change)}. The effect of a member is its contribution to this change.`);
    if (remark) note.after(el("p", { class: "small", "data-testid": "change-days" }, remark));
    if (answer.partial) note.append(` These numbers are partial. ${describeMissing(answer)}`);
    if (answer.hints) note.after(el("p", { class: "notice", "data-testid": "change-hints" }, listHints([answer]).join(" ")));
    const line = (name, { before, after, effect }) => el("tr", {}, el("th", { scope: "row" }, name), [before === undefined ? "" : write(before), after === undefined ? "" : write(after), change(effect)].map((text) => el("td", { class: "number" }, text)));
    const tables = ({ levels }) => levels.filter(({ members }) => members.length).map(({ level, members, rest }) => {
      const known = cube.fields.get(level) ?? { caption: level, type: "", role: "level" };
      const others = rest.members ? [line(`${rest.members} other${rest.members === 1 ? "" : "s"}`, { effect: rest.change })] : [];
      return el("table", { class: "grid" },
        el("thead", {}, el("tr", {}, [known.caption, from, to, "Effect"].map((text, at) => el("th", { scope: "col", class: at ? "number" : null }, text)))),
        el("tbody", {}, members.map((each) => line(writerOf(known)(each.member), each)), others));
    });
    place.append(...tables(answer));
    if (!place.children.length && !answer.left_out.length) place.append(el("p", { class: "small" }, "No level of this cube tells its members apart in this change."));
    if (!answer.left_out.length) return;
    const caption = (level) => cube.fields.get(level)?.caption ?? level;
    const show = async ({ target }, level) => {
      target.disabled = true;
      const found = await ask({ levels: [level] }).catch(({ message }) => ({ levels: [], message }));
      target.parentElement.before(...tables(found));
      target.replaceWith(found.levels.length ? "" : (found.message ?? `${caption(level)} has too many members.`));
    };
    place.append(el("div", { class: "line small" }, "Also break down by:", answer.left_out.map((level) => el("button", { type: "button", onclick: (event) => show(event, level) }, caption(level)))));
  } catch (error) {
    if (error.name !== "AbortError") note.textContent = error.message;
  }
};
