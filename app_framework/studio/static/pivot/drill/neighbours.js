// The members with which one can be compared, the likely ones first. A time may have several levels, such as year and month.
import { isTime } from "../model/derived.js";
import { membersOf } from "./cell.js";

const below = (member, depth) => (depth ? [...member.children.values()].flatMap((each) => below(each, depth - 1)) : [member]);
const LENGTHS = { quarter: 4, month: 12 };
const MONTHS = { month: 1, quarter: 3, year: 12 };

// Returns the same time a year earlier and the time before it, as far as the calendar tells them.
const earlierTimes = (members, fields) => {
  const [last, ...above] = Object.keys(members).reverse();
  const { part, span, type, date } = fields.get(last);
  const levelOf = (wanted) => Object.keys(members).find((level) => fields.get(level).part === wanted && fields.get(level).date === date);
  if (Object.values(members).includes(null)) return [];
  if (type === "date" && !above.length && /^\d{4}-/.test(members[last])) {
    const moved = (months, days = 0) => {
      const [year, month, day] = members[last].split("-").map(Number);
      return { [last]: new Date(Date.UTC(year, month - 1 - months, day - days)).toISOString().slice(0, 10) };
    };
    return span in MONTHS ? [moved(MONTHS[span]), moved(12)] : span === "week" ? [moved(0, 7), moved(0, 364)] : [moved(0, 1), moved(0, 7), ...(members[last].endsWith("02-29") ? [] : [moved(12)])];
  }
  const [year, quarter] = [levelOf("year"), levelOf("quarter")];
  if (!year || !above.every((level) => level === year || level === quarter)) return [];
  const yearBefore = { ...members, [year]: members[year] - 1 };
  if (!(part in LENGTHS)) return part === "year" ? [yearBefore] : [];
  const number = members[last] - 1 || LENGTHS[part];
  return [{ ...(members[last] === 1 ? yearBefore : members), ...(quarter && part === "month" ? { [quarter]: Math.ceil(number / 3) } : {}), [last]: number }, yearBefore];
};

// Returns {levels, others} for a member of the rows or columns. `levels` are those in which the others differ from it, and each
// other is {members, place}: its members of these levels, and its row or column if the table has one.
export const neighboursOf = (grid, place, path) => {
  const { fields, layout } = grid;
  const all = layout[place].slice(0, path.length);
  const levels = isTime(fields.get(all.at(-1))) ? all.filter((level) => isTime(fields.get(level))) : all.slice(-1);
  const own = membersOf(all, path);
  const pick = (members) => Object.fromEntries(levels.map((level) => [level, members[level]]));
  const found = below(grid[place], path.length).filter((each) => all.every((level, at) => levels.includes(level) || each.path[at] === own[level])).map((each) => ({ members: pick(membersOf(all, each.path)), place: each }));
  const keyOf = ({ members }) => JSON.stringify(members);
  const at = found.findIndex((each) => keyOf(each) === keyOf({ members: pick(own) }));
  if (!isTime(fields.get(all.at(-1)))) return { levels, others: found.toSpliced(at, 1) };
  const known = new Map(found.map((each) => [keyOf(each), each]));
  const likely = earlierTimes(pick(own), fields).map((members) => known.get(keyOf({ members })) ?? { members });
  return { levels, others: [...new Map([...likely, ...found.slice(0, at).reverse(), ...found.slice(at + 1)].map((each) => [keyOf(each), each])).values()] };
};
