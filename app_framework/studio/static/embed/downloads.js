// Saves the numbers of an embedded card as CSV or as a workbook, with the captions that it shows.
import { openMenu } from "../pivot/dom.js";
import { writeDays } from "../pivot/model/format.js";
import { locale, say } from "../pivot/model/language.js";
import { textCell } from "../pivot/table/clipboard.js";
import { cellsOf, requestWorkbook, sheetOf, toCsv, withoutIsolates } from "../pivot/table/export.js";

// Dates without a format get the one in which the card prints them.
const withDateFormat = (field) => {
  if (field.format || !/^(date|timestamp)/.test(field.type) || field.type.endsWith("[]")) return field;
  const parts = new Intl.DateTimeFormat(locale, { calendar: "gregory", year: "numeric", month: "2-digit", day: "2-digit" }).formatToParts(0);
  const day = parts.map(({ type, value }) => ({ year: "%Y", month: "%m", day: "%d" })[type] ?? value.replaceAll("\u200f", "")).join("");
  return { ...field, format: field.type === "date" ? day : `${day} %H:%M:%S` };
};

// A key figure has the numbers that its card prints, each with its days. The points of its trend would not add up to them:
// a week is compared with a week, but a quarter with a quarter.
const sheetOfFigure = ({ field, total, change, latest, days, earlierDays }) => {
  const isCompared = (pair) => pair && !pair.reason && pair.now !== null && pair.before !== null;
  const others = [
    isCompared(change) && [writeDays(earlierDays), change.before],
    latest && latest.now !== null && [latest.name, latest.now],
    isCompared(latest) && [latest.earlierName, latest.before],
  ];
  const toRow = ([name, number]) => ({ values: [withoutIsolates(name), number] });
  return {
    fields: [{ role: "level", type: "string" }, withDateFormat(field)],
    heads: [[say("Period"), field.caption]],
    rows: [{ isTotal: true, ...toRow([days ? writeDays(days) : say("Total"), total]) }, ...others.filter(Boolean).map(toRow)],
  };
};

const writeCsv = (card) => {
  if (card.shown) return toCsv(cellsOf(card.table, card.shown.answers));
  const { heads, rows } = sheetOfFigure(card.shownFigure);
  const lines = rows.map(({ values: [name, ...numbers] }) => [textCell(name), ...numbers.map((number) => String(number ?? ""))]);
  const warning = card.note.textContent ? [[textCell(withoutIsolates(card.note.textContent))]] : [];
  return toCsv([heads[0].map(textCell), ...lines, ...warning]);
};

const writeWorkbook = (card, scope) => {
  const fields = { get: (name) => withDateFormat(card.table.fields.get(name)) };
  const sheet = card.shown ? sheetOf({ ...card.table, fields }) : sheetOfFigure(card.shownFigure);
  const notes = [...card.notes, card.note.textContent];
  const parts = [[say("Period"), scope.days], [say("Filters"), [...scope.filters, ...card.scope].join("; ")], [say("Notes"), notes.filter(Boolean).join(" \u00b7 ")]];
  const about = Object.fromEntries([[say("Title"), card.link.title], ...parts.filter(([, text]) => text).map((part) => part.map(withoutIsolates))]);
  return requestWorkbook(card.cube, { ...sheet, name: card.link.title, about, aboutName: say("Notes") });
};

// `describeScope()` returns the `days` and the `filters` of the dashboard, and `save(file, name)` gives a file to the page.
export const openDownloads = (button, card, describeScope, save) => {
  const download = async (write, ending) => {
    card.element.querySelector(".unsaved")?.remove();
    // Until then, the card has the numbers of the former filters.
    if (card.element.ariaBusy === "true") await new Promise((resolve) => card.element.addEventListener("loaded", resolve, { once: true }));
    try {
      save(await write(card, describeScope()), `${card.link.title}.${ending}`);
    } catch (error) {
      console.warn(error);
      card.note.after(Object.assign(document.createElement("p"), { className: "small problem unsaved", role: "alert", textContent: say("The file could not be saved.") }));
    }
  };
  openMenu(button, say("Download"), [[say("Save as CSV"), () => download(writeCsv, "csv")], [say("Save as workbook"), () => download(writeWorkbook, "xlsx")]]);
};
