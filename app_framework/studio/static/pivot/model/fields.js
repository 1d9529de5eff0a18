// The fields of a cube by name: those of its model, the grains of its dates, and those that a layout defines.
import { addAggregations } from "./aggregations.js";
import { BRANCH } from "./branches.js";
import { grainsOf, listDates, nameOfGrain, truncate } from "../period/period.js";
import { treesOf } from "../tree/field.js";
import { Fields } from "./derived.js";
import { isNumeric } from "./format.js";
import { isLinear, namesIn } from "./formula.js";
import { makeSplitter } from "./labels.js";
import { expressionOfRanges, typeOfRanges } from "./ranges.js";
import { say, translate } from "./language.js";

const capitalized = (text) => text[0].toUpperCase() + text.slice(1);

// A level that queries define is a hierarchy of its own.
const definedLevel = (name, expression, traits) => ({ ...traits, name, role: "level", slicing: false, id: `${name}.${name}`, definition: { expression } });

// Levels that share a caption are told apart by their hierarchy or dimension.
const levelsOf = (dimensions) => {
  const levels = dimensions.flatMap((dimension) => dimension.hierarchies.flatMap((hierarchy) => hierarchy.levels.map((level) => ({ ...level, role: "level", slicing: hierarchy.slicing, id: hierarchy.id, dimension: dimension.caption, hierarchy: hierarchy.caption }))));
  return levels.map((level) => {
    const same = levels.filter((other) => other !== level && other.caption === level.caption);
    const above = same.some(({ dimension }) => dimension === level.dimension) ? level.hierarchy : level.dimension;
    return { ...level, short: level.caption, caption: same.length ? `${above} \u203a ${level.caption}` : level.caption };
  });
};

// Returns the name under which readers know a date: that of its level, or of the dimension that has its parts.
export const captionOfDate = ({ name }, fields) => {
  const { span, part, short, caption, dimension } = fields.get(name);
  return (span || part === "year") && !/^(day|date|month|year)$/i.test(short) ? caption : dimension;
};

const grainFields = (dates, fields) => dates.flatMap((date) => grainsOf(date).map((grain) => {
  const caption = dates.length > 1 ? say(`{date} by ${grain}`, { date: captionOfDate(date, fields) }) : say(capitalized(grain));
  return definedLevel(nameOfGrain(date, grain), truncate(date.coarser?.[grain] ?? date.day, grain), { caption, short: caption, dimension: fields.get(date.name).dimension, type: "date", visible: false, span: grain, grain, date: date.name });
}));

const definedField = (name, body, fields) => {
  const own = { name, caption: translate(name), short: name, visible: true, isOwn: true };
  if (body.formula !== undefined) return { ...own, role: "measure", kind: "formula", type: "double", format: body.format, formula: body.formula, definition: { formula: body.formula } };
  if (body.like !== undefined) return definedLevel(name, body.expression, { ...fields.get(body.like), visible: false });
  const isWhole = /int/.test(fields.get(body.ranges)?.type ?? "");
  return definedLevel(name, expressionOfRanges(body, fields.get(body.ranges) ?? { name: body.ranges }), { ...own, dimension: "", type: typeOfRanges(body), ranges: body, isWhole });
};

// The node says which measures add up, and `except` along which levels. So does `revenue - cost`, where both of them do.
const findSums = (fields) => {
  const measures = [...fields.values()].filter(({ role }) => role === "measure");
  const names = measures.map(({ name }) => name);
  const isSum = (word) => fields.get(namesIn(`"${word.replaceAll('"', '""')}"`, names)[0] ?? "")?.additive;
  const isNew = ({ additive, formula }) => !additive && formula && isLinear(formula, isSum);
  const inherit = ({ formula }, key) => [...new Set(namesIn(formula, names).flatMap((name) => fields.get(name)[key] ?? []))];
  for (let found = measures.filter(isNew); found.length; found = measures.filter(isNew)) for (const measure of found) Object.assign(measure, { additive: true, except: inherit(measure, "except") });
  // A formula of the page has the fact tables of the measures in it, which may be defined after it.
  const own = measures.filter(({ definition }) => definition);
  for (const measure of own.flatMap(() => own)) Object.assign(measure, { lacks: inherit(measure, "lacks"), parts: inherit(measure, "parts"), no_running: inherit(measure, "no_running") });
};

const spellingsOf = ({ name, id }) => [name, `${id}.${name.split(".").at(-1)}`];

// Returns whether some levels of the model include a field, or one that the page computes it from.
const isAmong = (level, names, fields) => {
  if (!names.length) return false;
  if (fields.get(level.ranges?.ranges ?? "")?.role === "measure") return names.some((name) => !fields.get(name).many && !fields.get(name).slicing);
  if (level.definition) return namesIn(level.definition.expression, [...fields.values()].flatMap(spellingsOf)).some((used) => names.some((name) => spellingsOf(fields.get(name)).includes(used)));
  return names.some((name) => name === level.name || (level.tree && fields.get(name)?.id === level.id));
};

// Whether the cells of a measure may be added along a level.
export const addsUp = (measure, level, fields) => Boolean(measure.additive) && !level.slicing && !level.many && !isAmong(level, measure.except ?? [], fields);

// Whether all fact tables behind a measure have a level.
export const hasLevel = (measure, level, fields) => !isAmong(level, measure.lacks ?? [], fields);

// Whether the node computes a running total of a measure along a level. It refuses those of shares and ranks.
export const runsAlong = (measure, level, fields) => !isAmong(level, measure.no_running ?? [], fields);

// Whether a fact table behind a measure lacks a level of time, as a monthly budget lacks days.
export const lacksDays = (measure, fields) => Boolean(measure.lacks?.some((name) => fields.get(name)?.date));

// Returns the fields of a cube. `define` has the measures and levels of a layout; they never replace one of the model.
export const fieldsOf = (cube, define = {}) => {
  const { dimensions, measures, own = {}, aggregations } = cube;
  addAggregations(aggregations);
  const all = [...levelsOf(dimensions), ...measures.map((measure) => ({ ...measure, short: measure.caption, role: "measure" }))];
  const fields = new Fields(all.map((field) => [field.name, field]));
  for (const { field, body } of Object.values(own)) if (body) Object.assign(fields.get(field), { isOwn: true, formula: body.formula });
  const add = (field) => fields.hasPlain(field.name) || fields.set(field.name, field);
  [...treesOf(dimensions), ...grainFields(listDates(cube), fields)].forEach(add);
  // A link may show branches before the first one is created.
  add({ name: BRANCH, id: BRANCH, role: "level", type: "string", slicing: true, visible: false, caption: "Branch", short: "Branch", dimension: "Branch" });
  for (const [name, body] of Object.entries(define)) add(definedField(name, body, fields));
  for (const [name, format] of Object.entries(cube.formats ?? {})) if (fields.hasPlain(name) && fields.get(name).role === "measure") fields.get(name).format = format;
  findSums(fields);
  return fields;
};

// Returns the function that splits a caption where it differs from those of the other fields.
export const splitterOfCaptions = (fields) => makeSplitter([...fields.values()].filter(({ visible }) => visible).map(({ caption }) => caption));

// Whether a field has numbers that can be grouped into ranges.
export const hasRanges = (field) => (field.role === "measure" ? Boolean(field.has_rows) : isNumeric(field.type) && !field.measured && !field.elements && !field.definition && !field.part);

// Returns a cube with the fields of a layout.
export const cubeFor = (cube, layout) => ({ ...cube, fields: fieldsOf(cube, layout.define) });
