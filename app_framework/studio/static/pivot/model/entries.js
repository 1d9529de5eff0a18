// Reads objects whose keys are the names of users. Every object inherits names such as `constructor`, which `object[name]`
// and `name in object` would find. Use `entryOf` and `Object.hasOwn` instead.

/**
 * Returns the entry with a name, undefined if there is none.
 * @template T
 * @param {Record<string, T>} object
 * @param {string} name
 */
export const entryOf = (object, name) => (Object.hasOwn(object, name) ? object[name] : undefined);
