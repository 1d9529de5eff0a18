// Ranks pages by the weights of search_weights.py. Sphinx alone demands every word, and ignores how often it occurs.
const PAGES_MAX = 15;

document.addEventListener("DOMContentLoaded", () => {
  const weights = JSON.parse(document.getElementById("search-weights")?.textContent ?? "{}");
  // @ts-expect-error: Sphinx's script declares both.
  const [search, scorer] = [Search, Scorer];
  // A Python name comes before the guides only if it is the whole query.
  const isOneWord = !new URLSearchParams(location.search).get("q")?.trim().includes(" ");
  Object.assign(scorer, { objNameMatch: isOneWord ? 18 : 2, objPartialMatch: 1, objPrio: {} });

  search.performTermsSearch = (words) => {
    const scores = new Map();
    for (const word of words) {
      for (const [page, weight] of Object.hasOwn(weights.words, word) ? weights.words[word] : []) {
        scores.set(page, (scores.get(page) ?? 0) + weight);
      }
    }
    const best = [...scores].sort((a, b) => b[1] - a[1]).slice(0, PAGES_MAX);
    return best.map(([page, score]) => [...weights.pages[page], "", null, (20 * score) / best[0][1], "", "text"]);
  };
});
