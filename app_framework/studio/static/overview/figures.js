// The numbers of key figures: their totals, their trends, and their changes.
//
// A period with a range is compared with the earlier range. All time has nothing before it, so its total has no change. Its last complete
// period is a second figure with a change of its own: half a month against a whole one would look like a collapse.
import { cubeFor, lacksDays } from "../pivot/model/fields.js";
import { writeDays, writerOf } from "../pivot/model/format.js";
import { earlierLayoutOf } from "../pivot/period/comparison.js";
import { COMPARISONS, dateOf, nameOfGrain } from "../pivot/period/period.js";
import { FUTURE_NOTE, askForPlan, describeEnd, describeGap, describeStrays } from "../pivot/period/plan.js";
import { queriesOf } from "../pivot/query/queries.js";
import { isolate, locale, say } from "../pivot/model/language.js";

// Returns the plan of the key figures of a layout in a period; null without a date.
export const askForTrend = async (cube, layout, period, signal) => (cube.dates.length || period.date ? askForPlan(cubeFor(cube, layout), { ...layout, rows: [], columns: [], period }, signal, { trend: period.grain ?? "auto" }) : null);

// Returns the days with data of any key figure of a plan.
export const spanOf = (plan) => plan?.data && { ...plan.data, to: [plan, ...Object.values(plan.ofMeasures ?? {})].map(({ data }) => data?.to ?? "").sort().at(-1) };

// Returns the layout of a pivot table with the values of a layout over time. Its total row has the key figures.
export const withTrend = (cube, layout, period, grain) => {
  const { grain: _, compare, ...others } = period;
  const own = period.range && compare ? { ...others, compare } : others;
  const rows = grain ? [nameOfGrain(dateOf(cube, period), grain)] : [];
  return { ...layout, rows, columns: [], all: [], having: {}, sort: null, top: null, period: Object.keys(own).length ? own : null };
};

const split = ({ rows, grouping }, hasTrend) => {
  const first = hasTrend ? 1 : 0;
  const isTotal = (_, at) => !hasTrend || grouping[at] > 0;
  return { total: rows.find(isTotal)?.slice(first) ?? [], byDay: new Map(rows.filter((row, at) => !isTotal(row, at)).map((row) => [row[0], row.slice(1)])) };
};

// Returns {queries, read} for the values of a layout in a period. `read` takes the answers, and returns {figures, days, earlierDays, notes}.
// A figure is {field, total, grain, periods, values, earlierValues, change, latest, end}. `change` and `latest` are null, {now, before, days, earlierDays, lastDay, name, earlierName, note} or {reason}.
export const planFigures = (model, wanted, period, plan) => {
  const own = Object.entries(plan?.ofMeasures ?? {}).filter(([name]) => wanted.values.includes(name));
  const first = planAlike(model, { ...wanted, values: wanted.values.filter((name) => !own.some(([other]) => other === name)) }, period, plan);
  const others = own.map(([name, ownPlan]) => planAlike(model, { ...wanted, values: [name] }, period, ownPlan));
  const read = (answers) => {
    const rest = [...answers];
    const [found, ...further] = [first, ...others].map((part) => part.read(rest.splice(0, part.queries.length)));
    // A range above the figures is compared like the first, and all time ends with the last. Each other end is named.
    const firstEnd = plan?.data && plan.data.to < spanOf(plan).to && !found.days ? found.end : null;
    const figures = [...found.figures.map((figure) => ({ ...figure, end: firstEnd })), ...further.map(({ figures: [figure], end }) => ({ ...figure, end }))];
    return { ...found, figures: wanted.values.map((name) => figures.find(({ field }) => field.name === name)) };
  };
  return { queries: [first, ...others].flatMap(({ queries }) => queries), read };
};

// Returns the reason against a comparison, or the note beside it, if files are missing.
const explainGap = (gap) => (!gap ? {} : gap.isCompared ? { note: describeGap(gap) } : { reason: say("Not compared. Files are missing for {days}", { days: writeDays(gap) }) });

// Returns the same for measures whose data ends on one day.
const planAlike = (model, wanted, period, plan) => {
  const cube = cubeFor(model, wanted);
  const { days, data, earlierTotal, trend: { grain, points = [] } = {}, lastPeriods } = plan ?? {};
  const layout = withTrend(cube, wanted, period, grain);
  // The node refuses a measure that the cube lacks, and says what might be meant.
  const earlier = layout.values.every((name) => cube.fields.hasPlain(name)) && plan?.earlier;
  const layouts = [layout];
  if (earlier) layouts.push(earlierLayoutOf(layout, cube, { ...earlier, moved: { ...earlier.moved, [layout.rows[0]]: earlier.moved.trend } }));
  // Weeks are compared with weeks, but a quarter with a quarter.
  if (earlier && JSON.stringify(earlier.days) !== JSON.stringify(earlierTotal.days)) layouts.push(earlierLayoutOf({ ...layout, rows: [] }, cube, earlierTotal));
  // Against the previous quarter, a filter by May compares May with February. Against the previous year, nobody is surprised.
  const moved = Object.keys(layout.where).filter((name) => period.compare === "previous" && !Object.hasOwn(layouts.at(-1).where, name)).map((name) => say("The filter by {field} moves with the period", { field: cube.fields.get(name).caption }));
  if (lastPeriods && lastPeriods.grain !== grain) layouts.push(withTrend(cube, wanted, period, lastPeriods.grain));
  const queries = layouts.map((each) => [each, cubeFor(model, each)]).map(([each, own]) => ({ cube: own, query: queriesOf({ ...each, period: each.period && { ...each.period, compare: undefined } }, own)[0].query }));
  const read = (answers) => {
    const refusal = answers.find((each) => each instanceof Error);
    if (refusal) throw refusal;
    const results = answers.map((answer, at) => split(answer, layouts[at].rows.length > 0));
    const [now, before, whole = before] = earlier ? results : results.slice(0, 1);
    const write = grain && writerOf(cube.fields.get(layout.rows[0]));
    const periods = points.map((point) => ({ ...point, day: point.from, name: write(point.from) }));
    const lacking = new Set(earlier && [...earlier.uncovered, ...earlier.unpaired, ...(earlier.gapped ?? [])].map(({ trend }) => trend));
    const [first, last] = data ? [data.from, data.to].map((day) => writeDays({ from: day, to: day })) : [];
    const beginsLate = say("The earlier period is incomplete. Data begins on {day}", { day: first ?? "" });
    const reason = before && (!earlierTotal.hasData ? say("No data for this period") : earlierTotal.running.length ? say("Not compared. The period is not over") : earlierTotal.uncovered.length > 0 && say("Not compared. Data begins on {day}", { day: first }));
    const writePeriod = (point) => (lastPeriods.grain === "month" ? isolate(new Date(point.from).toLocaleDateString(locale, { timeZone: "UTC", month: "short", year: "numeric" })) : /day|week/.test(lastPeriods.grain) ? writeDays(point) : write(point.from));
    const figures = layout.values.map((name, at) => {
      const field = { ...cube.fields.get(name), type: answers[0].columns[at + (grain ? 1 : 0)].type };
      // A sum without rows is 0. A mean has no value there, and a closing balance has one that the answer lacks.
      const empty = !lacksDays(field, cube.fields) && ((field.additive && !field.formula && !field.except?.some((level) => cube.fields.get(level).date)) || /count/.test(field.kind)) ? 0 : null;
      const isCut = lacksDays(field, cube.fields) && answers.some(({ hints = [] }) => hints.some((hint) => !answers[0].hints?.includes(hint)));
      const valuesOf = ({ byDay }) => periods.map(({ day }) => byDay.get(day)?.[at] ?? empty);
      const [total, values] = [now.total[at] ?? empty, valuesOf(now).map((value, place) => (periods[place].isMissing ? null : value))];
      const change = before ? { reason, note: earlierTotal.beginsLate && beginsLate, now: total, before: whole.total[at] ?? empty, days, earlierDays: earlierTotal.days, lastDay: plan.endsEarly ? data.to : days.to, earlierName: `the ${COMPARISONS[period.compare]}`, ...(reason ? {} : isCut ? { reason: say("Not compared. The earlier period ends on a day, and this figure has no days") } : explainGap(earlierTotal.gap)) } : null;
      const readValue = ({ from }) => results.at(-1).byDay.get(from)?.[at] ?? empty;
      const latest = lastPeriods ? { now: lastPeriods.isMissing ? null : readValue(lastPeriods.now), before: readValue(lastPeriods.before), days: lastPeriods.now, earlierDays: lastPeriods.before, name: writePeriod(lastPeriods.now), earlierName: writePeriod(lastPeriods.before), note: lastPeriods.beginsLate && beginsLate, ...explainGap(lastPeriods.gap) } : null;
      return { field, total, grain, periods, values, earlierValues: before?.byDay.size && !isCut ? valuesOf(before).map((value, place) => (lacking.has(periods[place].day) ? null : value)) : null, change, latest };
    });
    return { figures, days, end: data && describeEnd(plan, last), earlierDays: earlierTotal?.days, notes: [...(plan?.hasToday ? [say("Today is not over")] : plan?.endsEarly ? [describeEnd(plan, last)] : []), ...(earlierTotal?.hasFuture ? [say(FUTURE_NOTE)] : []), ...describeStrays(plan), ...moved] };
  };
  return { queries, read };
};
