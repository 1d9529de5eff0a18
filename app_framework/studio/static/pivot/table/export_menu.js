// The menu Export, and the download of a proof.
import { copyText, one, openMenu } from "../dom.js";
import { CHARTS } from "../model/layout.js";
import { loadScript } from "../on_demand.js";
import { findBranch, nameFile } from "../model/scenario.js";
import { XLSX, cellsOf, copyTable, fileOf, makeDataLink, proofOf, save, toCsv, workbookOf } from "./export.js";

export const saveProof = async (cell, { tell, showError }) => {
  tell("Collecting the rows behind this number\u2026");
  try {
    save(await proofOf(cell), nameFile(`${cell.cube.caption} proof`, "zip", cell.branch));
    tell("Downloaded the rows behind this number, with a SQL query that recomputes it in DuckDB.");
  } catch (error) {
    showError(`Nothing was downloaded. ${error.message}`);
  }
};

// `page` is that of `Controls`. Its table may get new data while the menu is open.
export const openExports = (button, page) => {
  const { cube, table, layout, tell, showError } = page;
  const lacking = page.shown.grid.earlier ? " It has no numbers of the earlier period; the table exports have them." : "";
  const branch = findBranch(layout);
  const saveCells = async (type, ending) => {
    save(await fileOf(cube, layout, type), nameFile(cube.name, ending, branch));
    tell(lacking && `File saved.${lacking}`);
  };
  const saveChart = async (write, ending) => save(await (await loadScript("charts/chart.js"))[write](one("chart")), nameFile(cube.caption, ending, branch));
  const choices = [
    ["Table for Excel", async () => save(await workbookOf(table, { ...page.shown, cube }), nameFile(cube.caption, "xlsx", branch))],
    ["Table as CSV", () => save(toCsv(cellsOf(table, page.shown.answers)), nameFile(cube.name, "csv", branch))],
    ["Copy the table", () => {
      copyTable(table, page.shown.answers);
      tell("Table copied.");
    }],
    ["Copy a data link", async () => {
      await copyText(await makeDataLink(cube, table, "csv"));
      tell(`Data link copied. A spreadsheet can use it to load the latest numbers at any time.${lacking}`);
    }],
    ...(Object.hasOwn(CHARTS, layout.chart) ? [null, ["Chart as PNG", () => saveChart("chartAsPng", "png")], ["Chart as SVG", () => saveChart("chartAsSvg", "svg")]] : []),
    null,
    ["Cells for Excel", () => saveCells(XLSX, "xlsx")],
    ["Cells as Arrow", () => saveCells("application/vnd.apache.arrow.stream", "arrow")],
    null,
    ["Print\u2026", () => print()],
  ];
  openMenu(button, "Export", choices.map((each) => each && [each[0], () => Promise.resolve().then(each[1]).catch((error) => showError(`Nothing was exported. ${error.message}`))]));
};
