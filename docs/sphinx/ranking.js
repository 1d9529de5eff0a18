// The order of search results. Guides come first, because long reference pages contain almost every word.
Object.assign(globalThis, {
  Scorer: {
    /** @param {[string, string, string, string, number]} result */
    score([page, , anchor, , score]) {
      if (/^(decisions|internals|project)\/|upgrade$/.test(page)) return score - 20;
      if (page.startsWith("reference/")) return score - (anchor ? 1 : 3);
      return page === "index" ? score - 4 : score;
    },
    objNameMatch: 11,
    objPartialMatch: 1,
    objPrio: { 0: 2, 1: 2, 2: -5 },
    objPrioDefault: 0,
    title: 15,
    partialTitle: 7,
    term: 5,
    partialTerm: 2,
  },
});
