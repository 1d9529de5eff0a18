// Explains the change that a key figure shows.
import { explainChange } from "../pivot/drill/change.js";
import { writeDays } from "../pivot/model/format.js";
import { filterOf } from "../pivot/period/period.js";
import { scopeOf } from "../pivot/query/scope.js";

// `layout` has the filters of the figure, and `change` is its `change` or its `latest`. `versions` are those of its numbers.
export const explainFigure = (cube, layout, field, change, versions) => {
  const periods = [change.earlierDays, change.days];
  const [from, to] = periods.map((range) => filterOf(cube, { date: layout.period?.date, range }, layout.where));
  const names = change.name ? [change.earlierName, change.name] : [change.earlierDays, { ...change.days, to: change.lastDay }].map(writeDays);
  return explainChange({ cube, measure: field, versions, number: change.now }, { names, from, to, ...scopeOf({ ...layout, period: null }, cube) });
};
