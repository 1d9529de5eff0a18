// Loads plotly.js, which the node serves from the Python package `plotly`, and sets it up for the Studio.
import { findSigns } from "../pivot/model/format.js";
import { addressOfPath } from "../request.js";
import { cacheByLocale, isEmbedded, isolate, locale, say } from "../pivot/model/language.js";

const ADDRESS = "/assets/plotly.min.js";
const STYLE_OF_MAPS = /^[0-9a-f]{64}$/;

// The content security policy forbids the style elements that plotly.js adds; charts.css has the rules that we need. It leaves
// out its own if it finds a marked element, and that of its maps if it finds one whose id is a hash, which differs by version.
const load = () => new Promise((resolve, reject) => {
  const marker = Object.assign(document.createElement("meta"), { id: "plotly.js-style-global", className: "no-inline-styles" });
  const script = Object.assign(document.createElement("script"), { src: addressOfPath(ADDRESS) });
  document.getElementById = (id) => (STYLE_OF_MAPS.test(id) ? marker : Document.prototype.getElementById.call(document, id));
  // Heat maps set style attributes, which the policy forbids too. It allows the same through the style object.
  SVGElement.prototype.setAttribute = function setAttribute(name, value) {
    if (name === "style") this.style.cssText = value;
    else Element.prototype.setAttribute.call(this, name, value);
  };
  const finish = () => {
    delete document.getElementById;
    if (window.Plotly) return resolve(window.Plotly);
    marker.remove();
    script.remove();
    loading = null;
    return reject(new Error(isEmbedded ? say("The chart could not be loaded.") : "The chart library could not be loaded. Reload the page, and check that the package plotly is installed on the node."));
  };
  script.addEventListener("load", finish);
  script.addEventListener("error", finish);
  document.head.append(marker, script);
});

const afterPaint = () => new Promise((resolve) => (document.hidden ? resolve() : requestAnimationFrame(() => setTimeout(resolve))));

let loading = null;
// Returns the library. It is large, so what the page already has is painted first.
export const loadPlotly = () => (loading ??= afterPaint().then(load));

const names = (count, options, dateOf) => {
  const { format } = new Intl.DateTimeFormat(locale, { timeZone: "UTC", ...options });
  return Array.from({ length: count }, (_, at) => format(dateOf(at)));
};
const months = (month) => names(12, { month }, (at) => Date.UTC(2023, at));
const days = (weekday) => names(7, { weekday }, (at) => Date.UTC(2023, 0, 1 + at)); // from Sunday
const isMonthFirst = new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric" }).formatToParts(0)[0].type === "month";

// Returns the pattern of plotly.js that writes a day and its month as the chosen locale does.
export const findDayPattern = (options = {}) => {
  const format = new Intl.DateTimeFormat(locale, { month: "short", day: "numeric", ...options });
  const pattern = format.formatToParts(0).map(({ type, value }) => ({ day: "%-d", month: /^\d+$/.test(value) ? "%-m" : "%b", year: "%Y" })[type] ?? value).join("");
  return isolate(pattern, format.format(0));
};

const findFormat = () => ({
  months: months("long"), shortMonths: months("short"), days: days("long"), shortDays: days("short"), decimal: findSigns().decimal, thousands: findSigns().group,
  dayMonth: locale ? findDayPattern() : isMonthFirst ? "%b %-d" : "%-d %b", dayMonthYear: locale ? findDayPattern({ year: "numeric" }) : isMonthFirst ? "%b %-d, %Y" : "%-d %b %Y",
});

// The axes speak the reader's language.
export const findConfig = cacheByLocale(() => ({ displayModeBar: false, showTips: false, showAxisDragHandles: false, doubleClick: "reset", locale: "reader", locales: { reader: { format: findFormat() } } }));

// Draws a figure into an element. The drawing scales with the element when it is printed.
export const plot = async (element, { data, layout }) => {
  const Plotly = await loadPlotly();
  await Plotly.react(element, data, layout, findConfig());
  for (const layer of element.querySelectorAll(".main-svg")) layer.setAttribute("viewBox", `0 0 ${layout.width} ${layout.height}`);
};

// Returns text that plotly.js shows as it is. It would read tags as HTML, and dollars as mathematics.
export const escapeText = (text) => text.replace(/[&<>$]/g, (sign) => `&#${sign.charCodeAt(0)};`);
