// Creates elements. Text from the node is always set as text, never as HTML.
import { say } from "./model/language.js";

const CHOICES_MAX = 50; // of a menu at a time
const SEARCH_FROM = 16;

// el("button", { class: "main", "aria-label": "Close", onclick: close }, "×")
export const el = (tag, attributes = {}, ...children) => {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) made.addEventListener(name.slice(2), value);
    else if (typeof value === "boolean" && !name.startsWith("aria-")) made.toggleAttribute(name, value);
    else if (value !== undefined && value !== null) made.setAttribute(name, value);
  }
  made.append(...children.flat().filter((child) => child !== null && child !== undefined && child !== false));
  return made;
};

// Returns the content of a label with the pieces of `makeSplitter`. It has the whole text, and its style shortens the first pieces first.
export const drawLabel = (pieces) => {
  if (pieces.length < 2) return pieces[0].text;
  const spans = pieces.map(({ text }) => el("span", {}, text));
  let reserved = 0;
  pieces.slice(0, -1).forEach(({ text, least }, at) => {
    const isShort = text.length <= least + 5;
    Object.assign(spans[at].style, isShort ? { flex: "none" } : { minWidth: `${least + 3}ch`, flexShrink: at ? 1 : 10_000 });
    reserved += isShort ? text.length : least + 3;
  });
  // Shrinking by a fraction of a pixel would already cost the last piece two letters.
  Object.assign(spans.at(-1).style, { flex: "none", maxWidth: `calc(100% - ${reserved}ch + 1px)` });
  return el("span", { class: "pieces" }, spans);
};

// Makes the items of a place one stop of the Tab key. The arrow keys go from item to item.
export const rove = (place, selector) => {
  const all = () => [...place.querySelectorAll(selector)];
  const shown = () => all().filter((item) => item.offsetParent && !item.disabled);
  const settle = (chosen) => {
    const items = shown();
    const stop = items.includes(chosen) ? chosen : (items.find(({ tabIndex }) => tabIndex === 0) ?? items[0]);
    for (const item of all()) item.tabIndex = item === stop ? 0 : -1;
  };
  place.addEventListener("focusin", ({ target }) => target.matches(selector) && settle(target));
  place.addEventListener("keydown", (event) => {
    const by = { ArrowDown: 1, ArrowRight: 1, ArrowUp: -1, ArrowLeft: -1 }[event.key];
    const isChoice = event.target.tagName === "SELECT" && /Up|Down/.test(event.key);
    if (!by || event.altKey || isChoice || !event.target.matches(selector)) return;
    const items = shown();
    event.preventDefault();
    items.at((items.indexOf(event.target) + by) % items.length).focus();
  });
  new MutationObserver(() => settle()).observe(place, { childList: true, subtree: true, attributeFilter: ["hidden", "open"] });
  settle();
};

export const one = (name) => document.querySelector(`[data-testid="${name}"]`);

// Selects a choice, which a link may have added to those of the page.
export const select = (place, value, text) => {
  if (![...place.options].some((each) => each.value === String(value))) place.add(new Option(text, value));
  place.value = value;
};

export const radio = (name, value, text, checked, onchange) => el("label", {}, el("input", { type: "radio", name, value, checked, onchange }), ` ${text}`);

// Shows choices below a button. A choice is [text, function], perhaps with a function that returns a hint; null is a line
// between two groups. A long menu can be searched.
export const openMenu = (button, label, choices, { heading = null } = {}) => {
  document.querySelector(".menu")?.remove();
  const list = el("div", { role: "menu", "aria-label": label });
  const rest = el("p", { class: "small", role: "status" });
  const item = ([text, act, hint]) => el("button", { type: "button", role: "menuitem", onclick: () => (menu.hidePopover(), act()) }, el("span", {}, text), hint ? el("small", {}, ` ${hint()}`) : null);
  const show = (words) => {
    const found = words ? choices.filter((choice) => choice?.[0].toLowerCase().includes(words)) : choices;
    list.replaceChildren(...found.slice(0, CHOICES_MAX).map((choice) => (choice ? item(choice) : el("hr"))));
    list.hidden = !found.length;
    rest.textContent = found.length > CHOICES_MAX ? say("Search to find {count} more.", { count: found.length - CHOICES_MAX }) : found.length ? "" : say("No matches.");
  };
  const search = choices.length >= SEARCH_FROM && el("input", { type: "search", placeholder: say("Search"), "aria-label": `${say("Search")}: ${label}`, autocomplete: "off", oninput: () => show(search.value.trim().toLowerCase()) });
  const menu = el("div", { class: "menu", popover: "auto" }, heading && el("p", { class: "heading" }, heading), search, list, search && rest);
  show("");
  menu.addEventListener("keydown", (event) => {
    const items = [...menu.querySelectorAll("input, button")];
    const at = items.indexOf(document.activeElement);
    if (event.target === search && event.key === "Enter") items[1]?.click();
    const to = { ArrowDown: at + 1, ArrowUp: at - 1, ...(event.target === search ? { Enter: at } : { Home: 0, End: items.length - 1 }) }[event.key];
    if (to === undefined) return;
    event.preventDefault();
    items.at(to % items.length).focus();
  });
  menu.addEventListener("toggle", ({ newState }) => {
    if (newState !== "closed") return;
    menu.remove();
    if (document.activeElement === document.body && button.isConnected) button.focus();
  });
  (button.closest("main") ?? document.body).append(menu);
  menu.showPopover();
  const place = button.getBoundingClientRect();
  const left = Math.max(8, Math.min(place.left, innerWidth - menu.offsetWidth - 8));
  const below = place.bottom + 4 + menu.offsetHeight <= innerHeight;
  menu.style.left = `${left}px`;
  menu.style.top = `${below ? place.bottom + 4 : Math.max(8, place.top - menu.offsetHeight - 4)}px`;
  menu.querySelector(matchMedia("(pointer: coarse)").matches ? "button" : "input, button")?.focus(); // a phone would open its keyboard
};

// Shows a dialog with a form. `submit` gets the button of the form; the dialog closes after it, unless it throws an error, which
// the dialog shows. `others` are further buttons, as [text, function] pairs.
export const openForm = (title, content, action, submit, others = []) => {
  const problem = el("p", { class: "notice", role: "alert", hidden: true });
  const main = el("button", { class: "main", type: "submit" }, action);
  const close = () => dialog.close();
  const more = others.map(([text, act]) => el("button", { type: "button", onclick: () => (close(), act()) }, text));
  const form = el("form", {}, el("h2", { id: "form-title" }, title), problem, content, el("div", { class: "line" }, main, more, el("button", { type: "button", onclick: close }, say("Cancel"))));
  const dialog = el("dialog", { class: "told small", "aria-labelledby": "form-title" }, form);
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    main.disabled = true;
    try {
      await submit(main);
      close();
    } catch (error) {
      problem.textContent = error.message;
      problem.hidden = false;
    }
    main.disabled = false;
  });
  form.addEventListener("input", () => (main.textContent = action));
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
};

// Copies a text. Pages that are not on this machine and not encrypted have no clipboard of their own.
export const copyText = async (text) => {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  const place = el("textarea", { class: "unseen" });
  place.value = text;
  document.body.append(place);
  place.select();
  const isCopied = document.execCommand("copy");
  place.remove();
  if (!isCopied) throw new Error("This browser does not allow access to the clipboard.");
  return undefined;
};
