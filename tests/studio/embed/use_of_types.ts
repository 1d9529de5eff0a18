// Uses the client's types with the model that `af cubes --output typescript` writes. `make check-javascript` checks it.
import { ProblemError, connect } from "../../../app_framework/studio/static/embed/client.js";
import type { Model } from "../../security/golden/model.js";

const cubes = connect<Model>({ token: async () => "token" });

const { rows, hints } = await cubes.query("sales", {
  measures: ["revenue", "twice"],
  levels: ["product"],
  define: { twice: { formula: "2 * revenue" } },
  where: { product: { contains: "tea" }, Time: { path: [[2025]] } },
  order: [{ by: "revenue", descending: true }],
});
rows[0].product?.toUpperCase();
rows[0].twice;
hints.join();
// @ts-expect-error: the query has not asked for it
rows[0].margin;
// @ts-expect-error: a decimal may be a string
rows[0].revenue?.toFixed();
// @ts-expect-error: misspelt
cubes.query("sales", { measures: ["revenu"] });
// @ts-expect-error: a column is no level
cubes.query("sales", { measures: ["revenue"], where: { cost: 1 } });
// @ts-expect-error: a rule hides it
cubes.query("lean", { measures: ["margin"] });
// @ts-expect-error: no cube of this viewer
cubes.query("people", { measures: ["heads"] });

(await cubes.members("sales", "product", { prefix: "T" }))[0]?.toUpperCase();
(await cubes.rows("sales", { order: [{ by: "total" }], offset: 100 })).count.toFixed();
await cubes.batch([{ cube: "sales", measures: ["revenue"] }]);
await cubes.download("sales", { captions: { total: "Total" } }, "orders.csv");
await cubes.download("sales", { measures: ["revenue"], levels: ["product"] }, "revenue.xlsx");
cubes.follow("sales", { measures: ["revenue"] }, (result) => result.rows[0].revenue, { onError: (error) => error instanceof ProblemError && error.code })();

const board = await cubes.embed(document.body, {
  dashboard: "Sales",
  locale: "de",
  texts: { Revenue: "Umsatz", "{count} selected.": { one: "Einer.", other: "{count}." } },
  formats: { revenue: "#,##0.00 €" },
  period: { range: "last month", compare: null },
  onSelect: (where) => board.update({ where }),
});
await board.update({ period: { from: "2026-01-01", to: "2026-03-31" }, where: { product: ["Tea"] }, controls: false, downloads: true, font: "serif" });
// @ts-expect-error: no level of any cube
board.update({ where: { prodcut: "Tea" } });
// @ts-expect-error: misspelt
board.update({ control: false });

const untyped = await connect({ token: () => "token" }).query("any", { measures: ["x"], levels: ["y"], where: { z: 1 } });
untyped.rows[0].y;
