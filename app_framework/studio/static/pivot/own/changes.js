// Changes of the fields that a layout defines. Each returns another layout.
import { baseOf } from "../model/derived.js";
import { TOKENS, isOverRows, namesIn, piecesOf, quoted, unquoted } from "../model/formula.js";
import { remove, withFilter } from "../model/layout.js";

// Returns the name that was typed for a field, if it is possible. `before` is the name that the field had.
export const checkName = (typed, before, fields) => {
  const name = typed.trim().replace(/\s+/g, " ");
  if (!name) throw new Error("Enter a name.");
  if (/[.~"]|^#/.test(name)) throw new Error("A name cannot contain a period, a tilde or a double quote, or begin with #.");
  const same = [...fields.keys(), "grouping"].find((each) => each !== before && each.toLowerCase() === name.toLowerCase());
  if (same) throw new Error(`The name \u201c${same}\u201d is already in use.`);
  return name;
};

// Returns a formula in which a measure has another name.
const renameIn = (formula, before, after) => piecesOf(formula).map((piece) => (isOverRows(piece) ? piece : piece.replace(TOKENS, (token) => (unquoted(token) === before ? quoted(after) : token)))).join("");

// Gives a measure another name wherever the layout has it.
export const renameMeasure = (layout, before, after) => {
  const renamed = (name) => (name !== null && baseOf(name) === before ? after + name.slice(before.length) : name);
  const keys = (object, write = (each) => each) => Object.fromEntries(Object.entries(object).map(([name, each]) => [renamed(name), write(each)]));
  const define = keys(layout.define, (body) => (body.formula === undefined ? body : { ...body, formula: renameIn(body.formula, before, after) }));
  return { ...layout, define, values: layout.values.map(renamed), having: keys(layout.having), styles: keys(layout.styles), sort: layout.sort && { ...layout.sort, by: renamed(layout.sort.by) } };
};

// Removes the filters by a level and the values that name its members, which mean nothing with other ranges.
export const forgetMembers = (layout, name) => ({
  ...withFilter(layout, name),
  only: layout.only.some((each) => Object.hasOwn(each, name)) ? [] : layout.only,
  values: layout.values.filter((value) => !value.includes(`${JSON.stringify(name)}:`)),
  toggled: [],
  opened: [],
  sort: layout.columns.includes(name) && layout.sort ? { ...layout.sort, at: [] } : layout.sort,
});

// Removes a field with everything that shows it. A measure that formulas use stays.
export const deleteField = (layout, name) => {
  const { [name]: _, ...define } = layout.define;
  const users = Object.keys(define).filter((other) => namesIn(define[other].formula ?? "", [name]).length);
  if (users.length) throw new Error(`\u201c${name}\u201d is used by ${users.join(", ")}. Edit or delete ${users.length > 1 ? "them" : "it"} first.`);
  const cleared = withFilter(forgetMembers(layout, name), name, undefined, "having");
  return { ...[name, ...cleared.values.filter((value) => baseOf(value) === name)].reduce(remove, cleared), define };
};
