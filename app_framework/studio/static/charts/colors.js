// The colours of charts, which stand out on a light and on a dark page. client/charts.py has the same ones.
//
// A member's colour follows from its position among all members of its level, so no filter or order changes it.
import { request } from "../request.js";

const PALETTE = ["#3b7dd8", "#e07b1a", "#2a9d6f", "#c653a8", "#8a6fdf", "#1a9fb5", "#b08f12", "#d9556b", "#6b8e23", "#a9714b", "#5c7f99", "#5f6fe8"];
const STANDARD = [...PALETTE];
const MEMBERS_MAX = 1_000;
export const [LOSS, NEUTRAL] = ["#d64545", "#8b96a5"];
export let GAIN = PALETTE[0];

const partsOf = (color) => [1, 3, 5].map((at) => parseInt(color.slice(at, at + 2), 16));

// Makes a colour such as "#1b6b3a" the first one. Of the first four, the nearest hue leaves the palette, so that neighbours differ.
export const useAccent = (accent = STANDARD[0]) => {
  Object.assign(PALETTE, STANDARD);
  const hueOf = (color) => (([red, green, blue]) => Math.atan2(Math.sqrt(3) * (green - blue), 2 * red - green - blue))(partsOf(color));
  const nearness = PALETTE.slice(0, 4).map((color) => Math.cos(hueOf(color) - hueOf(accent)));
  PALETTE[nearness.indexOf(Math.max(...nearness))] = PALETTE[0];
  PALETTE[0] = GAIN = accent;
};

// Beyond the palette, hues follow each other by the golden angle, so that neighbours differ most.
export const colorAt = (position) => PALETTE[position] ?? `hsl(${Math.floor(position * 137.508) % 360},58%,${42 + (position % 3) * 9}%)`;

export const withAlpha = (color, alpha) => {
  if (!color.startsWith("#")) return color.replace("hsl", "hsla").replace(")", `,${alpha})`);
  return `rgba(${partsOf(color)},${alpha})`;
};

const positions = new Map(); // of members, by the name of their level; the cubes of a dashboard share them
const asked = new Map();

const learn = async (cube, level) => {
  const answer = await request(`/cubes/${encodeURIComponent(cube)}/members?${new URLSearchParams({ level, limit: MEMBERS_MAX, unavailable: "partial" })}`).catch(() => null);
  const { members = [] } = answer?.ok ? await answer.json() : {};
  const known = positions.get(level);
  for (const member of members) if (member !== null && !known.has(String(member))) known.set(String(member), known.size);
};

// A member that the cube has not listed, such as one of a level that the page defines, gets a position from its name.
const positionOf = (level, member) => positions.get(level).get(String(member)) ?? PALETTE.length + [...String(member)].reduce((hash, letter) => (hash * 31 + letter.codePointAt(0)) % 9973, 0);

// Returns the function that gives the colour for a member of each of some levels.
export const loadColors = async (cube, levels) => {
  await Promise.all(levels.map(({ name, definition }) => {
    const key = JSON.stringify([cube.name, name]);
    if (!positions.has(name)) positions.set(name, new Map());
    if (!asked.has(key) && !definition) asked.set(key, learn(cube.name, name));
    return asked.get(key);
  }));
  return (path) => {
    if (path.length === 1 && path[0] === null) return NEUTRAL;
    return colorAt(path.reduce((sum, member, at) => sum * (positions.get(levels[at].name).size + 1) + positionOf(levels[at].name, member), 0));
  };
};
