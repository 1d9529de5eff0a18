// Color scales and data bars. They compare the innermost cells of a value with each other, because totals would outshine them.
import { entryOf } from "../model/entries.js";

// Returns for each value of a table the function that styles one of its cells, or null.
export const stylersOf = ({ layout, grid, rows, columns, numeric }) => layout.values.map((name, measure) => {
  const style = entryOf(layout.styles, name);
  if (!style || !numeric[measure]) return null;
  const { isChange, better } = grid.fields.get(name);
  const isReversed = isChange && better === "lower";
  const depth = rows.reduce((most, { row, isMore }) => (isMore ? most : Math.max(most, row.depth)), 0);
  const own = columns.filter((column) => column.measure === measure && column.member.depth === layout.columns.length);
  let [least, most] = [Infinity, -Infinity];
  for (const { row } of rows.filter((line) => !line.isMore && line.row.depth === depth)) {
    for (const column of own) {
      const number = Number(grid.value(row, column) ?? Number.NaN);
      if (Number.isFinite(number)) [least, most] = [Math.min(least, number), Math.max(most, number)];
    }
  }
  return (cell, row, column, number) => {
    if (row.depth !== depth || row.parent?.others === row || column.member.depth !== layout.columns.length || !Number.isFinite(number)) return;
    cell.classList.add(style, (isReversed ? -number : number) < 0 ? "loss" : "gain");
    const set = (property, part) => cell.style.setProperty(property, `${(100 * (part || 0)).toFixed(1)}%`);
    // A scale with losses has zero as its palest number. Bars always begin at zero.
    if (style === "scale") return set("--part", least < 0 ? Math.abs(number) / Math.max(most, -least) : (number - least) / (most - least));
    const [left, length] = [Math.min(0, least), Math.max(0, most) - Math.min(0, least)];
    set("--from", (Math.min(0, number) - left) / length);
    set("--to", (Math.max(0, number) - left) / length);
  };
});
