// Applies the options of `embed` to a dashboard, and refuses those that do not fit it. client.js has checked their types.
import { withFields } from "../overview/cubes.js";
import { LITERAL, numberFormat } from "../pivot/model/format.js";
import { hasText, say, translate } from "../pivot/model/language.js";
import { fromHash } from "../pivot/model/layout.js";
import { dateOf, isPeriod } from "../pivot/period/period.js";
import { post } from "../pivot/query/queries.js";
import { scopeOf } from "../pivot/query/scope.js";

export class OptionError extends Error {
  constructor(option, reason) {
    super(reason);
    this.option = option;
  }
}

const readPeriod = (period) => {
  if (typeof period === "string" || "from" in period || "to" in period) return { range: period };
  return period;
};

// Returns the filters of a dashboard with those of the page in the place of its own.
export const mergeWhere = (saved, { where = {} }) => ({ ...saved.where, ...where });

// The same for its period. A part that is null is removed.
export const mergePeriod = (saved, { period = {} }) => Object.fromEntries(Object.entries({ ...saved.period, ...readPeriod(period) }).filter(([, part]) => part !== null && part !== ""));

// The captions of the levels of a date come from the framework, so the catalogue has them. Those of the page come first.
const withCaption = (field, levels) => {
  const own = translate(field.caption, field.name);
  const isOfDate = levels.some(({ part, span, unit }) => part || span || unit);
  return { ...field, caption: own === field.caption && isOfDate && hasText(own) ? say(own) : own };
};

// Returns a cube with the captions and the formats of the page.
export const adaptCube = (cube, { formats }) => {
  const adaptHierarchy = (hierarchy) => ({ ...withCaption(hierarchy, hierarchy.levels), levels: hierarchy.levels.map((level) => withCaption(level, [level])) });
  const adaptDimension = (dimension) => ({ ...withCaption(dimension, dimension.hierarchies.flatMap(({ levels }) => levels)), hierarchies: dimension.hierarchies.map(adaptHierarchy) });
  return withFields({ ...cube, dimensions: cube.dimensions.map(adaptDimension), measures: cube.measures.map((measure) => withCaption(measure, [])), formats });
};

const listFormulas = (layout) => {
  try {
    return Object.keys(fromHash(layout)?.define ?? {});
  } catch {
    return []; // its card says what is wrong
  }
};

// Only the node knows which filters and periods it understands. Its other errors are those of the cards.
const checkScope = async (option, cube, layout) => {
  const query = { measures: [cube.measures[0].name], levels: Object.keys(layout.where), ...scopeOf(layout, cube), limit: 0 };
  await post(cube, "query", query).catch((error) => {
    if (error.errors?.some(({ field }) => field?.startsWith("where"))) throw new OptionError(option, error.problem.detail);
  });
};

// A comma before other than three digits, as in 0,00. It would group thousands, but is meant as a decimal point.
const DECIMAL_COMMA = /,(?=[#0])(?![#0]{3}(?![#0]))/;

const checkFormats = (formats, measures, isComplete) => {
  for (const [name, format] of Object.entries(formats)) {
    const isSupported = numberFormat(format) && !DECIMAL_COMMA.test(format.replace(LITERAL, " "));
    if (!isSupported) throw new OptionError("formats", `\u201c${format}\u201d is no number format such as #,##0.00 "kr.". The decimal sign is a point, and text with digits or punctuation needs double quotes.`);
    if (isComplete && !measures.includes(name)) throw new OptionError("formats", `The dashboard has no measure \u201c${name}\u201d.`);
  }
};

const checkWhere = async (where, cubes, isComplete) => {
  const hasLevel = ({ fields }, name) => fields.get(name)?.role === "level";
  const unknown = Object.keys(where).find((name) => !cubes.some((cube) => hasLevel(cube, name)));
  if (isComplete && unknown !== undefined) throw new OptionError("where", `The dashboard has no level \u201c${unknown}\u201d.`);
  await Promise.all(cubes.map((cube) => {
    const own = Object.entries(where).filter(([name]) => hasLevel(cube, name));
    return own.length && checkScope("where", cube, { where: Object.fromEntries(own) });
  }));
};

const checkPeriod = async (period, cubes, isComplete) => {
  const hasOnlyDays = typeof period.range !== "object" || Object.keys(period.range).length === 2;
  const hasFalsePart = Object.values(period).some((part) => !part);
  if (!isPeriod(period) || period.grain || !hasOnlyDays || hasFalsePart) throw new OptionError("period", 'It must be like "last month", {from: "2026-01-01", to: "2026-03-31"} or {range: "last month", compare: "year"}.');
  const dated = cubes.find((cube) => dateOf(cube, period));
  if (isComplete && !dated && (period.range || period.date)) throw new OptionError("period", period.date ? `The dashboard has no date \u201c${period.date}\u201d.` : "The dashboard has no dates.");
  if (dated && period.range) await checkScope("period", dated, { where: {}, period });
};

// Throws an `OptionError` if one of the `given` options does not fit a dashboard. A cube that failed to load may have any name.
export const checkOptions = async (options, given, dashboard) => {
  const [formats, where, period] = ["formats", "where", "period"].map((name) => given.includes(name) && options[name]);
  if (!formats && !where && !period) return;
  const cubes = await dashboard.listCubes();
  const isComplete = cubes.length === dashboard.cubes.size;
  const layouts = [...dashboard.saved.cards, ...dashboard.views].map(({ layout }) => layout);
  const measures = [...cubes.flatMap((cube) => cube.measures.map(({ name }) => name)), ...layouts.flatMap(listFormulas)];
  if (formats) checkFormats(formats, measures, isComplete);
  await Promise.all([where && checkWhere(where, cubes, isComplete), period && checkPeriod(mergePeriod({ period: { ...dashboard.saved.period, grain: null } }, options), cubes, isComplete)]);
};
