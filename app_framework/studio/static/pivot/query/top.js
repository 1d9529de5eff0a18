// Decides which rows a top list shows. The numbers that its layout sorts by may be absent, because a filter or a period has removed
// their column, or because a slicing level has no total. Unsorted rows would pass for the top, so the nearest total ranks them.
import { baseOf, comparisonOf } from "../model/derived.js";
import { compare, isNumeric, nameOfMembers } from "../model/format.js";
import { say } from "../model/language.js";
import { withRanking } from "../model/layout.js";
import { answerOf } from "./answer.js";
import { isRankedByNode } from "./flat_query.js";
import { addOthers } from "./others.js";

// The table that is shown has been checked, and the same one with its totals is never drawn.
const UNLIMITED = { cells_max: Infinity, columns_max: Infinity };

// Completes what `answerOf` has read for a layout with a top N. Its grid gets the others, and a `ranking` {sort, order, column, note}:
// the sort in effect, the function that orders the rows of a group, the name of the deciding column, and why it is not the chosen one.
export const completeTop = async (model, shown, signal, card) => {
  const { grid, layout } = shown;
  const { sort } = withRanking(layout);
  if (sort.by !== null && layout.rows.length) {
    const totalled = moveSlicingFirst(layout, grid.fields);
    const source = totalled ? (await answerOf({ ...model, ...UNLIMITED }, totalled, signal, card)).grid : grid;
    grid.ranking = rankRows(grid, source, sort);
  }
  if (grid.ranking && grid.ranking.sort.by !== layout.sort?.by && !layout.columns.length) {
    // The node has left out rows by another value.
    const again = await answerOf(model, { ...layout, sort: grid.ranking.sort }, signal, card);
    if (again.grid.ranking) again.grid.ranking.note = grid.ranking.note;
    return { ...again, layout, key: shown.key };
  }
  await addOthers({ ...model, fields: grid.fields }, grid, shown.answers[0], signal);
  return shown;
};

const isSlicing = (level, fields) => Boolean(fields.get(level).slicing || fields.get(level).elements);

// Nothing above a slicing level has a total. Returns the layout with the same cells that has all totals; null if this one has them.
const moveSlicingFirst = (layout, fields) => {
  const listSlicing = (levels) => levels.filter((level) => isSlicing(level, fields));
  const listOthers = (levels) => levels.filter((level) => !isSlicing(level, fields));
  const { rows, columns } = layout;
  if ([rows, columns].every((levels) => listSlicing(levels).every((level, at) => level === levels[at]))) return null;
  return { ...layout, rows: listOthers(rows), columns: [...listSlicing([...columns, ...rows]), ...listOthers(columns)], having: {}, sort: null, top: null };
};

const nameMembers = (levels, path) => Object.fromEntries(path.slice(0, levels.length).map((member, at) => [levels[at], member]));

const findMember = (root, levels, members) => levels.filter((level) => Object.hasOwn(members, level)).reduce((parent, level) => parent?.children.get(members[level]), root);

// Returns the ranking of a grid by the numbers of `source`; null if there are no numbers at all.
const rankRows = (grid, source, sort) => {
  const { layout, fields } = grid;
  const wanted = nameMembers(layout.columns, sort.at ?? []);
  const candidates = listCandidates(source, sort.by, wanted);
  const hasNumbers = (column, row) => [...row.children.values()].some((child) => (source.value(child, column) ?? null) !== null || hasNumbers(column, child));
  const chosen = candidates.find((column) => !source.layout.rows.length || hasNumbers(column, source.rows));
  if (!chosen) return null;
  // A group may have nothing in the chosen column, and a scenario may differ from master in only a few rows.
  const findTotal = (value) => candidates.findLast((column) => column.value === value && column.isTotal && agree(column.members, chosen.members));
  const columns = [...new Set([chosen, findTotal(chosen.value), findTotal(baseOf(chosen.value))])].filter(Boolean);
  const read = (row, column) => {
    if (source === grid) return grid.value(row, column) ?? null;
    const members = { ...column.members, ...nameMembers(layout.rows, row.path) };
    const line = findMember(source.rows, source.layout.rows, members);
    const member = findMember(source.columns, source.layout.columns, members);
    return (line && member && source.value(line, { ...column, member })) ?? null;
  };
  const at = layout.columns.map((level) => chosen.members[level]);
  const actual = { by: chosen.value, at: at.includes(undefined) ? at.slice(0, at.indexOf(undefined)) : at, descending: sort.descending };
  // Where the node chooses rows, as for a data link, it knows only one value.
  const listColumns = (row) => (row.depth === layout.rows.length && isRankedByNode({ ...layout, sort: actual }, fields) ? [chosen] : columns);
  const numeric = columns.map(({ value }) => isNumeric(fields.get(value).type));
  const order = (rows) => {
    const keyed = rows.map((row) => ({ row, keys: listColumns(row).map((column) => read(row, column)) }));
    return keyed.sort((first, second) => compareKeys(first.keys, second.keys, numeric, sort.descending)).map(({ row }) => row);
  };
  // Branches that are rows are ranked by their own numbers, unless the first one stands in for the total above them.
  const named = Object.fromEntries(Object.entries(chosen.members).filter(([level]) => level !== layout.rows[0]));
  return { sort: actual, order, column: nameColumn(grid, chosen.value, named), note: explainChoice(grid, { value: sort.by, members: wanted }, { ...chosen, members: named }) };
};

const agree = (some, others) => Object.keys(some).every((level) => !Object.hasOwn(others, level) || some[level] === others[level]);

// Returns the columns that may rank the rows, the best first: the wanted one, the totals above it, and the same for the other values.
// Last come the remaining cells of the wanted value, because a change since the previous month has no total.
const listCandidates = (source, value, wanted) => {
  const { layout, fields } = source;
  const all = source.shownColumns({ totals: true }, layout.values.map((name) => comparisonOf(name, fields))).map((column) => {
    const members = nameMembers(layout.columns, column.member.path);
    const own = Object.keys(members).filter((level) => !isSlicing(level, fields));
    const agreeing = Object.keys(members).filter((level) => Object.hasOwn(wanted, level) && members[level] === wanted[level]);
    const isTotal = own.every((level) => agreeing.includes(level));
    // An outer level counts more than all inner ones, so the total of the wanted branch comes before a cell of another one.
    const closeness = agreeing.reduce((sum, level) => sum + 2 ** -Object.keys(wanted).indexOf(level), 0);
    return { ...column, value: layout.values[column.measure], members, isTotal, closeness };
  });
  const totals = all.filter(({ isTotal }) => isTotal).sort((first, second) => second.closeness - first.closeness);
  const values = [...new Set([value, baseOf(value), ...layout.values])];
  return [...values.flatMap((name) => totals.filter((column) => column.value === name)), ...all.filter((column) => !column.isTotal && column.value === value)];
};

// A missing value is last in both directions; equal rows stay in the order of the model.
const compareKeys = (first, second, numeric, isDescending) => {
  for (const [at, key] of first.entries()) {
    const other = second[at];
    const difference = key === null || other === null ? Number(key === null) - Number(other === null) : (isDescending ? -1 : 1) * compare(key, other, numeric[at]);
    if (difference) return difference;
  }
  return 0;
};

const nameColumn = ({ layout, fields }, value, members) => {
  const caption = fields.get(value)?.caption ?? value;
  const name = nameOfMembers(fields, members) || (layout.columns.length ? say("Total") : "");
  return name ? `${caption} (${name})` : caption;
};

const explainChoice = (grid, wanted, chosen) => {
  const column = nameColumn(grid, chosen.value, chosen.members);
  const isThere = chosen.value === wanted.value && Object.entries(wanted.members).every(([level, member]) => chosen.members[level] === member);
  if (!isThere) return say("Ranked by {column}, because there are no numbers for {absent}.", { column, absent: nameColumn(grid, wanted.value, wanted.members) });
  const added = Object.keys(chosen.members).find((level) => !Object.hasOwn(wanted.members, level));
  return added ? say("Ranked by {column}, because {level} has no total.", { column, level: grid.fields.get(added).caption }) : "";
};
