// The level that shows branches side by side. No measure can read another branch, so the page computes their differences.

export const BRANCH = "@branch";
export const MASTER = "master";

/**
 * Returns whether the rows or columns of a layout have the level.
 * @param {{rows?: string[], columns?: string[]}} layout
 */
export const showsBranches = ({ rows = [], columns = [] }) => [...rows, ...columns].includes(BRANCH);

/**
 * Returns the levels that a further query about a layout needs, because branches are never added up.
 * @param {{rows?: string[], columns?: string[], where: object}} layout
 */
export const listBranchLevels = (layout) => (showsBranches(layout) || BRANCH in layout.where ? [BRANCH] : []);

/**
 * Returns a request about one cell with its branch in `branch`, which every endpoint takes.
 * @param {{where?: Record<string, unknown>, coordinates: Record<string, unknown>, version: Record<string, number>}} request
 */
export const moveIntoBranch = (request) => {
  const { [BRANCH]: filter, ...where } = request.where ?? {};
  const { [BRANCH]: member, ...coordinates } = request.coordinates;
  if (filter === undefined && member === undefined) return request;
  const versions = Object.entries(request.version).map(([key, version]) => {
    const [node, branch = MASTER] = key.split("@");
    return { node, branch, version };
  });
  const branch = member ?? versions[0]?.branch;
  const own = versions.filter((each) => each.branch === branch).map(({ node, version }) => [node, version]);
  return { ...request, where, coordinates, branch, version: Object.fromEntries(own) };
};
