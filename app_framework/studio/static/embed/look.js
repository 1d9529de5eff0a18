// The look that an embedded dashboard takes from its page: light or dark, an accent and a typeface.
import { useAccent } from "../charts/colors.js";

const { style } = document.documentElement;

// Charts compute with the parts of a colour, and a canvas reads every notation of CSS.
const toHex = (color) => {
  const canvas = new OffscreenCanvas(1, 1).getContext("2d");
  if (!canvas) return color;
  canvas.fillStyle = color;
  canvas.fillRect(0, 0, 1, 1);
  return `#${[...canvas.getImageData(0, 0, 1, 1).data.slice(0, 3)].map((part) => part.toString(16).padStart(2, "0")).join("")}`;
};

const showAccent = (accent) => {
  const color = accent ? toHex(accent) : "";
  // Texts have this colour too, so it is darkened on a light page and lightened on a dark one.
  const readable = `light-dark(oklch(from ${color} min(l, 0.52) c h), oklch(from ${color} max(l, 0.75) c h))`;
  style.setProperty("--accent", color && CSS.supports("color", readable) ? readable : color);
  style.setProperty("--series", color);
  useAccent(color || undefined);
};

/** @type {[CSSMediaRule, string][] | null} */
let darkRules = null;

const findDarkRules = () => [...document.styleSheets].flatMap(({ cssRules }) => [...cssRules])
  .filter((rule) => rule instanceof CSSMediaRule)
  .filter(({ conditionText }) => conditionText.includes("prefers-color-scheme: dark"));

// The style sheets follow the reader's preference, and not every browser replaces that with the scheme of the parent.
export const showScheme = (scheme = "") => {
  darkRules ??= findDarkRules().map((rule) => [rule, rule.conditionText]);
  style.colorScheme = scheme;
  for (const [rule, condition] of darkRules) rule.media.mediaText = { dark: "screen", light: "not all" }[scheme] ?? condition;
};

export const showLook = ({ scheme, accent, font = "" }) => {
  showScheme(scheme);
  showAccent(accent);
  document.body.style.fontFamily = font && `${font}, system-ui, sans-serif`;
};

export const addFont = ({ family, file, descriptors }) => document.fonts.add(new FontFace(family, file, descriptors));

// A node that restarts may have sent the page, but not its style sheets.
export const hasStyles = () => [...document.querySelectorAll("link")].filter(({ rel }) => rel === "stylesheet").every(({ sheet }) => {
  try {
    return Boolean(sheet?.cssRules.length);
  } catch {
    return false;
  }
});
