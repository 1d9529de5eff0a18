// The dialog for a period that is not in the list: fixed days, or other words.
import { el, openForm, radio } from "../dom.js";
import { dateOf } from "./period.js";
import { relativeFieldOf } from "./relative_field.js";
import { say } from "../model/language.js";

// `done` gets the range.
export const editPeriod = (cube, period, zone, done) => {
  const { range } = period;
  const isRelative = typeof range === "string";
  const [from, to] = ["from", "to"].map((end) => el("input", { type: "date", value: range?.[end], min: "0001-01-01", max: "9998-12-30" }));
  const fixed = el("fieldset", { hidden: isRelative }, el("legend", { class: "unseen" }, say("Fixed dates")), el("div", { class: "line pair" }, el("label", {}, say("From"), " ", from), el("label", {}, say("To"), " ", to)));
  const relative = relativeFieldOf(cube, cube.fields.get(dateOf(cube, period).name), isRelative ? { relative: range } : undefined, zone);
  relative.place.hidden = !isRelative;
  const turn = ({ target }) => {
    [fixed.hidden, relative.place.hidden] = [target.value !== "fixed", target.value === "fixed"];
    if (fixed.hidden) relative.preview();
  };
  const kinds = el("div", { class: "line" }, radio("kind", "fixed", say("Fixed dates"), !isRelative, turn), radio("kind", "relative", say("Relative dates"), isRelative, turn));
  openForm(say("Custom period"), [kinds, fixed, relative.place], say("Apply"), () => {
    if (fixed.hidden) return done(relative.read().relative);
    if (!from.value || !to.value) throw new Error(say("Enter the first and the last day."));
    if (from.value > to.value) throw new Error(say("The first day is after the last day."));
    return done({ from: from.value, to: to.value });
  }).classList.add("filter");
  if (isRelative) relative.preview();
};
