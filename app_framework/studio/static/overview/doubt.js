// Says on the card of a measure that nothing tells whether to sum its values, and switches between sum and average.
import { el } from "../pivot/dom.js";
import { loadScript } from "../pivot/on_demand.js";

const NAMES = { sum: "sum", avg: "average" };

const switchAggregation = async (cube, name, aggregation, wanted) => {
  const [{ changeModel }, { suggestCaption }] = await Promise.all([loadScript("pivot/own/kept_fields.js"), loadScript("pivot/own/model_dialog.js")]);
  const caption = suggestCaption({ caption: cube.fields.get(name).caption, aggregation }, wanted);
  await changeModel(cube, { fields: [{ path: ["measures", name], aggregation: wanted, caption }] });
};

// Returns the line for the card of a measure; null if it is not in doubt. `beforeReload` is called after a switch.
export const drawDoubt = (cube, name, beforeReload) => {
  if (!Object.hasOwn(cube.doubts ?? {}, name)) return null;
  const { aggregation, is_chosen: isChosen, may_switch: maySwitch } = cube.doubts[name];
  const wanted = aggregation === "sum" ? "avg" : "sum";
  const problem = el("span", { role: "alert", hidden: true });
  const send = async () => {
    try {
      await switchAggregation(cube, name, aggregation, wanted);
      beforeReload();
      location.reload();
    } catch (error) {
      Object.assign(problem, { hidden: false, textContent: error instanceof Error ? error.message : "" });
    }
  };
  const text = isChosen ? `The ${NAMES[aggregation]} was chosen.` : "In doubt: average or sum?";
  const title = "Nothing shows whether these values are amounts that can be added up";
  const button = maySwitch && el("button", { type: "button", onclick: send }, `Show the ${NAMES[wanted]}`);
  return el("p", { class: "doubt", "data-testid": "doubt" }, el("span", { title }, text), button, problem);
};
