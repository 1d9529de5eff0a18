// A tree as a field: it stands for all of its levels in rows and columns, and filters nodes of any depth.
import { placeOf, put, remove } from "../model/layout.js";

// Returns the fields of the trees of a cube.
export const treesOf = (dimensions) => dimensions.flatMap(({ caption: dimension, hierarchies }) => hierarchies.filter(({ tree }) => tree).map(({ tree, caption, visible, levels }) => (
  { name: tree, role: "tree", caption, short: caption, dimension, visible, type: levels[0].type, levels: levels.map(({ name }) => name) }
)));

const namesOf = (name, fields) => fields.get(name)?.levels ?? [name];

export const isPlaced = (layout, name, fields) => namesOf(name, fields).every((each) => placeOf(layout, each) !== undefined);
export const putField = (layout, name, fields, place, before = null) => namesOf(name, fields).reduce((next, each) => put(next, each, place, before), layout);
export const removeField = (layout, name, fields) => namesOf(name, fields).reduce((next, each) => remove(next, each), layout);

// Returns the field whose filter a reader edits. For a level of a tree, that is the tree, unless the level has a filter.
export const filteredBy = (name, { where }, fields) => (Object.hasOwn(where, name) ? name : fields.get(name)?.tree ?? name);
