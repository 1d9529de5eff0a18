// Saves the numbers of an embedded card as CSV or as a workbook, with the captions that it shows.
import { openMenu } from "../pivot/dom.js";
import { writeDays } from "../pivot/model/format.js";
import { say } from "../pivot/model/language.js";
import { textCell } from "../pivot/table/clipboard.js";
import { cellsOf, requestWorkbook, sheetOf, toCsv } from "../pivot/table/export.js";

// A key figure has the numbers that its card prints, each with its days. The points of its trend would not add up to them:
// a week is compared with a week, but a quarter with a quarter.
const sheetOfFigure = ({ field, total, change, latest, days, earlierDays }) => {
  const isCompared = (pair) => pair && !pair.reason && pair.now !== null && pair.before !== null;
  const others = [
    isCompared(change) && [writeDays(earlierDays), change.before],
    latest && latest.now !== null && [latest.name, latest.now],
    isCompared(latest) && [latest.earlierName, latest.before],
  ];
  return {
    fields: [{ role: "level", type: "string" }, field],
    heads: [[say("Period"), field.caption]],
    rows: [{ isTotal: true, values: [days ? writeDays(days) : say("Total"), total] }, ...others.filter(Boolean).map((values) => ({ values }))],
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
