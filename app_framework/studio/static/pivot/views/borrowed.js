// What the pivot table of a card has from its dashboard. It is shown, but it is no part of the card's view.
//
// The `borrowed` of a layout has lists of the dashboard's value and the view's own, if it has one:
//
//   {where: {month: [[1, 2]], year: [2026, 2025]}, period: {range: ["last month"]}, data: {branch: ["plan", null]}}
import { entryOf } from "../model/entries.js";

const isSame = (one, other) => JSON.stringify(one) === JSON.stringify(other);

const listDifferences = (own, shown) => {
  const different = Object.entries(shown).filter(([key, value]) => !isSame(value, entryOf(own, key)));
  return Object.fromEntries(different.map(([key, value]) => [key, Object.hasOwn(own, key) ? [value, own[key]] : [value]]));
};

// Returns the `borrowed` for the layout of a view, and the one that its card shows.
export const findBorrowed = (own, shown) => {
  const parts = {
    where: listDifferences(own.where, shown.where),
    period: listDifferences(own.period ?? {}, shown.period ?? {}),
    data: listDifferences({ branch: own.branch }, { branch: shown.branch }),
  };
  return Object.fromEntries(Object.entries(parts).filter(([, part]) => Object.keys(part).length));
};

// What the reader has changed since is the reader's choice, and stays.
const restore = (shown, borrowed) => {
  const entries = Object.entries(shown ?? {}).flatMap(([key, value]) => {
    const pair = entryOf(borrowed ?? {}, key);
    if (!Array.isArray(pair) || !isSame(pair[0], value)) return [[key, value]];
    return pair.length > 1 ? [[key, pair[1]]] : [];
  });
  return Object.fromEntries(entries);
};

// Returns a layout with the view's own filters, period and branch in the place of the dashboard's.
export const removeBorrowed = (layout) => {
  const { where, period, data } = layout.borrowed;
  const ownPeriod = restore(layout.period, period);
  return { ...layout, ...restore({ branch: layout.branch }, data), where: restore(layout.where, where), period: Object.keys(ownPeriod).length ? ownPeriod : null, borrowed: {} };
};
