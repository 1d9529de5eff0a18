// The numbers of key figures: their totals, their trends, and their changes.
//
// A period with a range is compared with the earlier range. All time has nothing before it, so its last complete day, week or
// month is compared instead: half a month against a whole one would look like a collapse.
import { cubeFor } from "../pivot/model/fields.js";
import { writeDays, writerOf } from "../pivot/model/format.js";
import { earlierLayoutOf } from "../pivot/period/comparison.js";
import { COMPARISONS, UNITS, dateOf, daysIn, grainsOf, nameOfGrain, shiftOf } from "../pivot/period/period.js";
import { queriesOf } from "../pivot/query/queries.js";

const DAY_MS = 86_400_000;
const PERIODS_MAX = 20_000; // in a trend; the latest ones stay
const LENGTHS = { day: [0, 1], week: [0, 7], month: [1, 0], quarter: [3, 0], year: [12, 0] }; // months and days

const toDay = (date) => new Date(date).toISOString().slice(0, 10);
const move = (day, grain, count) => {
  const date = new Date(day);
  const [months, days] = LENGTHS[grain];
  return toDay(Date.UTC(date.getUTCFullYear(), date.getUTCMonth() + count * months, date.getUTCDate() + count * days));
};
const beginningOf = (day, grain) => {
  const date = new Date(day);
  const [months] = LENGTHS[grain];
  if (months) return toDay(Date.UTC(date.getUTCFullYear(), date.getUTCMonth() - (date.getUTCMonth() % months)));
  return grain === "week" ? move(day, "day", -((date.getUTCDay() + 6) % 7)) : day;
};
const endOf = (day, grain) => toDay(Date.parse(move(day, grain, 1)) - DAY_MS);

// Returns the grain of the trends: the chosen one, or one that suits the length of the period. `cube.spans` has the days with data.
export const chooseGrain = (cube, period) => {
  const date = dateOf(cube, period);
  if (!date) return null;
  const grains = grainsOf(date);
  if (grains.includes(period.grain)) return period.grain;
  let wanted = cube.spans[date.name]?.grain ?? "month";
  if (period.range) {
    const { count, unit } = shiftOf(cube, { ...period, compare: "previous" });
    const days = count * (unit === "month" ? 30 : 1);
    wanted = days <= 62 ? "day" : days <= 190 ? "week" : days <= 2_200 ? "month" : "year";
  }
  return grains.find((grain) => UNITS.indexOf(grain) >= UNITS.indexOf(wanted)) ?? grains.at(-1);
};

// Returns the layout of a pivot table with the values of a layout over time. Its total row has the key figures.
export const withTrend = (cube, layout, period) => {
  const grain = chooseGrain(cube, period);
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

// Returns each day, week or month of a trend, also those without rows: {day, name, isComplete}. Times may end in the middle of a day.
const listPeriods = (span, range, grain, write, hasTimes) => {
  if (!span) return [];
  const [from, to] = [[span.from, range?.from].filter(Boolean).sort().at(-1), [span.to, range?.to].filter(Boolean).sort()[0]];
  const covers = (days, day) => !days || (days.from <= day && endOf(day, grain) <= days.to);
  const periods = [];
  for (let day = beginningOf(to, grain); from <= to && endOf(day, grain) >= from && periods.length < PERIODS_MAX; day = move(day, grain, -1)) {
    periods.push({ day, name: write(day), isComplete: covers(span.complete, day) && covers(range, day) && !(hasTimes && grain === "day" && day === span.to) });
  }
  return periods.reverse();
};

// Returns the positions of the last complete period and of the one that it is compared with; null if there are none.
const findLatest = (periods, grain, compare) => {
  const now = periods.findLastIndex(({ isComplete }) => isComplete);
  if (now < 0) return null;
  const { day } = periods[now];
  const wanted = compare === "year" ? (grain === "week" ? move(day, grain, -52) : move(day, "year", -1)) : move(day, grain, -1);
  const before = periods.findIndex((each) => each.day === wanted && each.isComplete);
  return before < 0 ? null : [now, before];
};

// Returns {queries, read} for the values of a layout in a period. `read` takes the answers, and returns {figures, days, earlierDays}.
// A figure is {field, total, grain, periods, values, earlierValues, change}, and its change is {now, before, name, earlierName}.
export const planFigures = (model, wanted, period) => {
  const cube = cubeFor(model, wanted);
  const layout = withTrend(cube, wanted, period);
  const earlier = earlierLayoutOf(layout, cube);
  const grain = chooseGrain(cube, period);
  const queries = [[layout, cube], ...(earlier ? [[earlier, cubeFor(model, earlier)]] : [])].map(([each, own]) => ({ cube: own, query: queriesOf({ ...each, period: each.period && { ...each.period, compare: undefined } }, own)[0].query }));
  const read = (answers) => {
    const refusal = answers.find((each) => each instanceof Error);
    if (refusal) throw refusal;
    const [now, before] = answers.map((answer) => split(answer, Boolean(grain)));
    const [days, earlierDays] = [daysIn(answers[0], cube, layout.period, layout.where), earlier && daysIn(answers[1], cube, earlier.period, earlier.where)];
    const date = grain && cube.fields.get(dateOf(cube, period).name);
    const periods = date ? listPeriods(cube.spans[date.name], days, grain, writerOf(cube.fields.get(layout.rows[0])), date.type.startsWith("timestamp")) : [];
    const latest = !days && period.compare && findLatest(periods, grain, period.compare);
    const short = ({ day }) => (grain === "month" ? new Date(day).toLocaleDateString(undefined, { timeZone: "UTC", month: "short", year: "numeric" }) : /day|week/.test(grain) ? writeDays({ from: day, to: endOf(day, grain) }) : null);
    const figures = layout.values.map((name, at) => {
      const field = { ...cube.fields.get(name), type: answers[0].columns[at + (grain ? 1 : 0)].type };
      // A sum without rows is 0. A mean has no value there, and a closing balance has one that the answer lacks.
      const empty = (field.additive && !field.like && !field.formula) || /count/.test(field.kind) ? 0 : null;
      const valuesOf = ({ byDay }) => periods.map(({ day }) => byDay.get(day)?.[at] ?? empty);
      const [total, values] = [now.total[at] ?? empty, valuesOf(now)];
      let change = before ? { now: total, before: before.total[at] ?? empty, earlierName: `the ${COMPARISONS[period.compare]}` } : null;
      if (latest) {
        const [own, earlierName] = latest.map((place) => short(periods[place]) ?? periods[place].name);
        change = { now: values[latest[0]], before: values[latest[1]], name: own, earlierName };
      }
      return { field, total, grain, periods, values, earlierValues: before?.byDay.size ? valuesOf(before) : null, change };
    });
    return { figures, days, earlierDays };
  };
  return { queries, read };
};
