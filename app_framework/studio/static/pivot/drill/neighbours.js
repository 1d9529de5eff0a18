// The members with which one can be compared, the likely ones first. A time may have several levels, such as year and month.
import { isTime } from "../model/derived.js";
import { writeDays } from "../model/format.js";
import { dateOf, filterOf } from "../period/period.js";
import { askForPlan } from "../period/plan.js";
import { membersOf } from "./cell.js";

const below = (member, depth) => (depth ? [...member.children.values()].flatMap((each) => below(each, depth - 1)) : [member]);

// Returns the time before some members and the same a year earlier. The menu works without them if the node does not respond.
const askForPartners = async (cube, { fields, layout }, members) => {
  const rows = Object.keys(members);
  const { date } = fields.get(rows.at(-1));
  const own = { ...layout, rows, columns: [], where: {}, only: [], period: { date } };
  return date ? askForPlan({ ...cube, fields }, own, undefined, { members }).then(({ partners }) => partners, () => []) : [];
};

// Nine days of July against all of June would look like a collapse. If the time `to` has only begun, returns {filter, remark, name}:
// the filter that leaves as many days of the time `from`, a sentence about it, and these days. Otherwise it returns null.
export const askForSameDays = async (cube, layout, from, to) => {
  const date = Object.keys(to).map((level) => cube.fields.get(level).date).find(Boolean);
  if (!date) return null;
  const range = dateOf(cube, layout.period)?.name === date ? layout.period?.range : undefined;
  const { sameDays } = await askForPlan(cube, { ...layout, rows: Object.keys(to), columns: [], period: { date, range } }, undefined, { members: to, since: from });
  if (!sameDays) return null;
  const taken = { ...layout.where, ...filterOf(cube, layout.period, layout.where), ...from };
  const name = writeDays(sameDays.earlierDays);
  return { filter: filterOf(cube, { date, range: sameDays.earlierDays }, taken), name, remark: `The later period has only ${writeDays(sameDays.days)}, so it is compared with ${name}.` };
};

// Returns {levels, others, rank} for a member of the rows or columns. `levels` are those in which the others differ from it, and each
// other is {members, place}: its members of these levels, and its row or column if the table has one.
// `rank(cube)` promises the others with the likely ones first, also those that the table lacks.
export const neighboursOf = (grid, place, path) => {
  const { fields, layout } = grid;
  const all = layout[place].slice(0, path.length);
  const levels = isTime(fields.get(all.at(-1))) ? all.filter((level) => isTime(fields.get(level))) : all.slice(-1);
  const own = membersOf(all, path);
  const pick = (members) => Object.fromEntries(levels.map((level) => [level, members[level]]));
  const found = below(grid[place], path.length).filter((each) => all.every((level, at) => levels.includes(level) || each.path[at] === own[level])).map((each) => ({ members: pick(membersOf(all, each.path)), place: each }));
  const keyOf = ({ members }) => JSON.stringify(members);
  const at = found.findIndex((each) => keyOf(each) === keyOf({ members: pick(own) }));
  if (!isTime(fields.get(all.at(-1)))) return { levels, others: found.toSpliced(at, 1), rank: async () => found.toSpliced(at, 1) };
  const known = new Map(found.map((each) => [keyOf(each), each]));
  const others = [...found.slice(0, at).reverse(), ...found.slice(at + 1)];
  const rank = async (cube) => {
    const likely = (await askForPartners(cube, grid, pick(own))).map((members) => known.get(keyOf({ members })) ?? { members });
    return [...new Map([...likely, ...others].map((each) => [keyOf(each), each])).values()];
  };
  return { levels, others, rank };
};
