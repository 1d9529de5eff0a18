// Requests the plans of periods, in one list if several cards need theirs. An item is {cube, wanted}.
import { post, toJson } from "../query/queries.js";
import { shareRequests } from "../query/sharing.js";

const send = async (cube, step, body, signal) => (await post(cube, step, body, { signal, below: "/studio", accept: "application/json" })).json();

// The plan of several key figures has the plan of each one.
const isFigure = ({ trend, selection }) => Boolean(trend) && selection?.measures.length === 1;
const withMeasures = (wanted, measures) => ({ ...wanted, selection: { ...wanted.selection, measures } });

const share = shareRequests({
  findKey: ({ cube, wanted }) => toJson(isFigure(wanted) ? withMeasures(wanted, []) : wanted, cube),
  merge: (items) => {
    const [{ wanted }] = items;
    return isFigure(wanted) ? withMeasures(wanted, [...new Set(items.flatMap((item) => item.wanted.selection.measures))]) : wanted;
  },
  send: (cube, periods, signal) => send(cube, "periods", { periods }, signal),
  pick: (plan, { wanted }) => {
    if (!isFigure(wanted)) return structuredClone(plan);
    const { ofMeasures = {}, ...first } = plan;
    const [measure] = wanted.selection.measures;
    return structuredClone(Object.hasOwn(ofMeasures, measure) ? ofMeasures[measure] : first);
  },
});

export const requestPlan = async (cube, wanted, signal) => (await share(cube, [{ cube, wanted }], signal))?.[0] ?? send(cube, "period", wanted, signal);
