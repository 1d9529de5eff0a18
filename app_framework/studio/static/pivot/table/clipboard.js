// Cells as spreadsheets take them: text stays text, and numbers keep all their digits.
import { POINT } from "../model/format.js";

const FORMULA = /^[=+\-@\t\r]/;

// A spreadsheet would take a text that begins like a formula for one, so it gets an apostrophe.
export const textCell = (value) => {
  const text = Array.isArray(value) ? JSON.stringify(value) : String(value);
  return FORMULA.test(text) ? `'${text}` : text;
};

const escaped = (text) => text.replace(/[&<>"]/g, (sign) => `&#${sign.charCodeAt(0)};`);

// Puts texts and numbers on the clipboard while the page copies. Spreadsheets read the exact number in the attributes of a
// cell. Programs that read texts get the decimal point of the reader's language, as spreadsheets of this language expect it.
export const putOnClipboard = (event, lines) => {
  const isNumber = (cell) => typeof cell === "object" && cell !== null;
  const text = (cell) => (isNumber(cell) ? String(cell.number).replace(".", POINT) : textCell(cell ?? "").replace(/[\t\r\n]+/g, " "));
  const html = (cell) => (isNumber(cell) ? `<td sdval="${escaped(String(cell.number))}" sdnum="1033;" x:num="${escaped(String(cell.number))}">` : `<td sdnum="1033;0;@" style='mso-number-format:"\\@"'>`) + escaped(text(cell));
  event.clipboardData.setData("text/plain", lines.map((line) => line.map(text).join("\t")).join("\n"));
  event.clipboardData.setData("text/html", `<html xmlns:x="urn:schemas-microsoft-com:office:excel"><table>${lines.map((line) => `<tr>${line.map(html).join("</td>")}</td></tr>`).join("")}</table></html>`);
  event.preventDefault();
};
