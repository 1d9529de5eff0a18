// Creates elements. Text from the node is always set as text, never as HTML.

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

// Shows choices below a button. `choices` are [text, function] pairs; null is a line between two groups.
export const openMenu = (button, label, choices) => {
  document.querySelector(".menu")?.remove();
  const menu = el("div", { class: "menu", role: "menu", "aria-label": label, popover: "auto" });
  for (const choice of choices) {
    if (!choice) menu.append(el("hr"));
    else menu.append(el("button", { type: "button", role: "menuitem", onclick: () => (menu.hidePopover(), choice[1]()) }, choice[0]));
  }
  menu.addEventListener("keydown", (event) => {
    const items = [...menu.querySelectorAll("button")];
    const at = items.indexOf(document.activeElement);
    const to = { ArrowDown: at + 1, ArrowUp: at - 1, Home: 0, End: items.length - 1 }[event.key];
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
  menu.querySelector("button")?.focus();
};

// Shows a dialog with a form. `submit` gets the button of the form; the dialog closes after it, unless it throws an error, which
// the dialog shows. `others` are further buttons, as [text, function] pairs.
export const openForm = (title, content, action, submit, others = []) => {
  const problem = el("p", { class: "notice", role: "alert", hidden: true });
  const main = el("button", { class: "main", type: "submit" }, action);
  const close = () => dialog.close();
  const more = others.map(([text, act]) => el("button", { type: "button", onclick: () => (close(), act()) }, text));
  const form = el("form", {}, el("h2", { id: "form-title" }, title), problem, content, el("div", { class: "line" }, main, more, el("button", { type: "button", onclick: close }, "Cancel")));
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
