// The dialog that explains a change: the members that moved a measure between two periods, by level.
import { el } from "../dom.js";
import { nameOf, writerOf } from "../model/format.js";
import { post } from "../query/queries.js";

const signed = (write) => (value) => `${Number(value) > 0 ? "+" : ""}${write(value)}`;

// `from` and `to` are the filters of the periods, `where` those of both.
export const explainChange = async (cube, measure, from, to, where) => {
  const field = cube.fields.get(measure);
  const [write, change] = [writerOf(field), signed(writerOf(field))];
  const period = (filter) => Object.entries(filter).map(([level, member]) => nameOf(cube.fields.get(level), member)).join(", ");
  const closed = new AbortController();
  const note = el("p", { role: "status" }, "Running query\u2026");
  const place = el("div", { class: "scroll rows", tabindex: 0, role: "region", "aria-label": "Reasons" });
  const dialog = el("dialog", { class: "told", "aria-labelledby": "change-title", "data-testid": "change" },
    el("form", { method: "dialog" }, el("h2", { id: "change-title" }, `Why did ${field.caption} change?`), el("button", {}, "Close")), note, place);
  dialog.addEventListener("close", () => {
    closed.abort();
    dialog.remove();
  });
  document.body.append(dialog);
  dialog.showModal();
  try {
    const ask = async (more) => (await post(cube, "explain-change", { measure, from, to, where, ...more }, { signal: closed.signal, accept: "application/json" })).json();
    const answer = await ask();
    note.replaceChildren(`${period(from)}: `, el("strong", {}, write(answer.before) || "none"), ` \u2192 ${period(to)}: `, el("strong", {}, write(answer.after) || "none"), `. Each effect shows how much of the change of ${change(answer.change)} would disappear if that member had not changed.`);
    const line = (name, { before, after, effect }) => el("tr", {}, el("th", { scope: "row" }, name), [before === undefined ? "" : write(before), after === undefined ? "" : write(after), change(effect)].map((text) => el("td", { class: "number" }, text)));
    const tables = ({ levels }) => levels.filter(({ members }) => members.length).map(({ level, members, rest }) => {
      const known = cube.fields.get(level) ?? { caption: level, type: "", role: "level" };
      const others = rest.members ? [line(`${rest.members} other${rest.members === 1 ? "" : "s"}`, { effect: rest.change })] : [];
      return el("table", { class: "grid" },
        el("thead", {}, el("tr", {}, [known.caption, period(from), period(to), "Effect"].map((text, at) => el("th", { scope: "col", class: at ? "number" : null }, text)))),
        el("tbody", {}, members.map((each) => line(writerOf(known)(each.member), each)), others));
    });
    place.append(...tables(answer));
    if (!answer.left_out.length) return;
    const caption = (level) => cube.fields.get(level)?.caption ?? level;
    const show = async ({ target }, level) => {
      target.disabled = true;
      const found = await ask({ levels: [level] }).catch(({ message }) => ({ levels: [], message }));
      target.parentElement.before(...tables(found));
      target.replaceWith(found.levels.length ? "" : (found.message ?? `${caption(level)} has too many.`));
    };
    place.append(el("div", { class: "line small" }, "With many members:", answer.left_out.map((level) => el("button", { type: "button", onclick: (event) => show(event, level) }, caption(level)))));
  } catch (error) {
    if (error.name !== "AbortError") note.textContent = error.message;
  }
};
