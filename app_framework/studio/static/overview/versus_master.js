// Reads the key figures and the top members of a scenario beside those of master, both at the same moment.
import { BRANCH, MASTER } from "../pivot/model/branches.js";
import { cubeFor, lacksDays } from "../pivot/model/fields.js";
import { subtract } from "../pivot/model/format.js";
import { sharedBy } from "../pivot/query/scope.js";
import { askAll } from "./batch.js";

const withMaster = (layout) => ({ ...layout, where: { ...layout.where, [BRANCH]: [MASTER, layout.branch] } });

// A period that counts from the latest data could have other days in master, so both get those of the scenario.
const writeQuery = (model, layout, days) => {
  const cube = cubeFor(model, layout);
  const period = days ? { date: layout.period.date, range: days } : null;
  return { cube, query: { measures: layout.values, levels: [BRANCH, ...layout.rows], ...sharedBy(withMaster({ ...layout, period }), cube) } };
};

// A sum without rows is 0, a mean without rows is none.
const readPair = (rows, place, name, fields) => {
  const field = fields.get(name);
  const empty = (field.additive || /count/.test(field.kind)) && !lacksDays(field, fields) ? 0 : null;
  const read = (isMaster) => rows.find(([branch]) => (branch === MASTER) === isMaster)?.[place] ?? empty;
  return { now: read(false), before: read(true) };
};

// Compares the values of a layout on its branch with master, in some `days` or in all time. `lists` are layouts with one level and one value.
// Returns {figures, differences, versions}: a `change` of planFigures for each value, and the differences by member for each list.
export const compareWithMaster = async (model, layout, days, signal, lists = []) => {
  const queries = [{ ...layout, rows: [], columns: [] }, ...lists].map((own) => writeQuery(model, own, days));
  const { fields } = cubeFor(model, layout);
  const [totals, ...ofLists] = await askAll(queries, signal);
  if (totals instanceof Error) throw totals;
  const figures = layout.values.map((name, at) => ({ ...readPair(totals.rows, at + 1, name, fields), name: layout.branch, earlierName: MASTER }));
  const differences = ofLists.map(({ rows = [] }, at) => new Map(rows.map(([, member]) => {
    const { now, before } = readPair(rows.filter((row) => row[1] === member), 2, lists[at].values[0], fields);
    return [member, now === null || before === null ? null : subtract(now, before)];
  })));
  return { figures, differences, versions: totals.versions };
};

// Returns the {layout, versions} that a `LiveLoader` follows, so that it also hears of commits to master. `own` is that of the scenario alone.
export const followBoth = (own, { versions }) => {
  const oldest = Object.entries(own.versions).map(([node, version]) => {
    const key = `${node}@${own.layout.branch}`;
    return [key, Math.min(version, versions[key] ?? version)];
  });
  return { layout: withMaster(own.layout), versions: { ...versions, ...Object.fromEntries(oldest) } };
};
