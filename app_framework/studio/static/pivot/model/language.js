// The language of a page. The Studio is English, with the numbers and dates of the browser; an embedded dashboard can choose.
// The key of a text is its English wording. Whatever a viewer can see needs an entry in each catalogue of embed/texts.

/** @type {string | undefined} */
export let locale;
export let isEmbedded = false; // its readers are customers, who get no texts for operators
export let isTranslated = false;
let entries = new Map();
let ownEntries = new Map();

/** @param {{locale?: string, catalogue?: object, texts?: object}} language */
export const useLanguage = (language) => {
  locale = language.locale;
  isEmbedded = true;
  isTranslated = Boolean(language.locale || language.texts);
  ownEntries = new Map(Object.entries(language.texts ?? {}));
  entries = new Map([...Object.entries(language.catalogue ?? {}), ...ownEntries]);
};

/**
 * Returns a function that makes a value once for each locale. Making a format takes as long as using it hundreds of times.
 * @template T
 * @param {() => T} make
 * @returns {() => T}
 */
export const cacheByLocale = (make) => {
  const made = new Map();
  return () => made.get(locale) ?? made.set(locale, make()).get(locale);
};

// Pages run from left to right, so a date or a sentence in the other direction would be mixed up with what stands beside it.
export const isolate = (text, sample = text) => (/[\u0590-\u08ff\u200f]/.test(sample) ? `\u2067${text}\u2069` : text);

export const hasText = (key) => entries.has(key);

export const fillIn = (text, values = {}) => text.replace(/\{(\w+)\}/g, (all, name) => (Object.hasOwn(values, name) ? (values[name] ?? "").toLocaleString(locale) : all));

// Returns a text with values in its placeholders. An entry may have a form for each plural category of `count`.
export const say = (key, values = {}) => {
  const entry = entries.get(key) ?? key;
  const text = typeof entry === "string" ? entry : (entry[new Intl.PluralRules(locale).select(values.count)] ?? entry.other);
  return fillIn(text.includes("{") ? isolate(text) : text, values);
};

// Returns a title or a caption as the page around the dashboard translates it.
export const translate = (...keys) => keys.map((key) => ownEntries.get(key)).find((entry) => typeof entry === "string") ?? keys[0];

// Joins texts with a pattern such as "{first} or {second}".
export const sayList = (key, texts) => (texts.length ? texts.reduce((first, second) => say(key, { first, second })) : "");
