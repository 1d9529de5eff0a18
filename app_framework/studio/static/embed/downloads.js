// Saves the numbers of an embedded card as CSV or as a workbook, with the captions that it shows.
import { openMenu } from "../pivot/dom.js";
import { say } from "../pivot/model/language.js";
import { COMPARISONS } from "../pivot/period/period.js";
import { textCell } from "../pivot/table/clipboard.js";
import { cellsOf, requestWorkbook, sheetOf, toCsv } from "../pivot/table/export.js";

// A key figure is its total and the points of its trend, each beside the earlier number if the card shows one.
const sheetOfFigure = ({ field, total, change, compare, periods, values, earlierValues }) => {
  const isCompared = Boolean(change) && !change.reason;
  const keep = (line) => line.slice(0, isCompared ? 3 : 2);
  const points = periods.map(({ day }, at) => ({ values: keep([day, values[at], earlierValues?.[at] ?? null]) }));
  return {
    fields: keep([{ role: "level", type: "date" }, field, field]),
    heads: [keep([say("Period"), field.caption, isCompared && `${field.caption}, ${say(COMPARISONS[compare])}`])],
    rows: [{ isTotal: true, values: keep([say("Total"), total, change?.before]) }, ...points],
  };
};

const writeCsv = (card) => {
  if (card.shown) return toCsv(cellsOf(card.table, card.shown.answers));
  const { heads, rows } = sheetOfFigure(card.shownFigure);
  const lines = rows.map(({ values: [name, ...numbers] }) => [textCell(name), ...numbers.map((number) => String(number ?? ""))]);
  const warning = card.note.textContent ? [[textCell(card.note.textContent)]] : [];
  return toCsv([heads[0].map(textCell), ...lines, ...warning]);
};

const writeWorkbook = (card, scope) => {
  const sheet = card.shown ? sheetOf(card.table) : sheetOfFigure(card.shownFigure);
  const notes = [...card.notes, card.note.textContent];
  const parts = [[say("Period"), scope.days], [say("Filters"), [...scope.filters, ...card.scope].join("; ")], [say("Notes"), notes.filter(Boolean).join(" \u00b7 ")]];
  const about = Object.fromEntries([[say("Title"), card.link.title], ...parts.filter(([, text]) => text)]);
  return requestWorkbook(card.cube, { ...sheet, name: card.link.title, about, aboutName: say("Notes") });
};

// `describeScope()` returns the `days` and the `filters` of the dashboard, and `save(file, name)` gives a file to the page.
export const openDownloads = (button, card, describeScope, save) => {
  const download = async (write, ending) => {
    card.element.querySelector(".unsaved")?.remove();
    try {
      save(await write(card, describeScope()), `${card.link.title}.${ending}`);
    } catch (error) {
      console.warn(error);
      card.note.after(Object.assign(document.createElement("p"), { className: "small problem unsaved", role: "alert", textContent: say("The file could not be saved.") }));
    }
  };
  openMenu(button, say("Download"), [[say("Save as CSV"), () => download(writeCsv, "csv")], [say("Save as workbook"), () => download(writeWorkbook, "xlsx")]]);
};
