// Keeps the status in the head of every page true, and marks the current page in the navigation.
import { addressOfPath, announceLogin, logInAgain, request } from "./request.js";

const AGAIN_MS = 5000;
const PATIENCE_MS = 4000;
const ENDED = "Session ended";

// The view of a link follows its "#", which no server sees. Redirects keep it, but the pages of a provider do not.
const keepViewThroughLogin = () => {
  const form = document.querySelector("form[data-login]");
  if (form) form.action += location.hash;
  const company = document.querySelector("a[data-next]");
  const key = (address) => `view of ${new URL(address, location).pathname}`;
  company?.addEventListener("click", () => sessionStorage.setItem(key(company.dataset.next), location.hash));
  form?.addEventListener("submit", () => sessionStorage.removeItem(key(form.elements.next.value)));
  const view = sessionStorage.getItem(key(location));
  sessionStorage.removeItem(key(location));
  if (view) history.replaceState(history.state, "", view);
};
try {
  keepViewThroughLogin();
} catch (error) {
  if (error.name !== "SecurityError") throw error; // the browser blocks storage
}

const markCurrent = () => {
  const current = [...document.querySelectorAll(".pages a")].filter(({ pathname }) => location.pathname === pathname || location.pathname.startsWith(`${pathname}/`));
  const [page] = current.sort((a, b) => b.pathname.length - a.pathname.length);
  page?.setAttribute("aria-current", "page");
};
markCurrent();

// A page about an error does not know the pages of its node.
const showPages = (pages) => {
  const place = document.querySelector(".pages");
  if (place.childElementCount) return;
  for (const { name, url } of pages) place.append(Object.assign(document.createElement("a"), { href: addressOfPath(url), textContent: name }));
  markCurrent();
};

let waiting;
const tell = (isGood, state, reasons = []) => {
  const place = document.querySelector("[data-status]");
  const text = `${state}${reasons.length ? `: ${reasons.join("; ")}` : ""}`;
  document.querySelector("#status-details").textContent = text;
  document.querySelector("[data-details]").hidden = !reasons.length;
  document.querySelector("[data-log-in]").hidden = state !== ENDED;
  if (place.textContent.trim() !== text) place.textContent = text;
  place.classList.remove("away");
  place.classList.toggle("ready", isGood);
  place.classList.toggle("refusing", !isGood);
};

// The name of the user leads to their sessions and the logout.
const tellUser = (name) => {
  const link = document.querySelector("[data-user]");
  link.hidden = !name;
  link.href = addressOfPath("/login/sessions");
  link.textContent = name ?? "";
};

const showStatus = ({ ready, reasons, health, troubles, user, pages }) => {
  showPages(pages);
  tellUser(user);
  const isDown = health === "DOWN" || health === "OUT_OF_SERVICE";
  const [state, why] = !ready ? ["Not ready", reasons] : isDown ? [`Health is ${health}`, troubles] : ["Ready", reasons];
  tell(ready && !isDown, state, why);
};

const look = async () => {
  if (!document.hidden) {
    try {
      const ask = document.querySelector(".pages").childElementCount ? request : (path, options) => fetch(addressOfPath(path), options); // a page about an error asks for no login
      const answer = await ask("/studio/status", { cache: "no-store", signal: AbortSignal.timeout(PATIENCE_MS), isPoll: true });
      if (answer.status === 401 && ask === request) {
        tellUser(null);
        tell(false, ENDED);
      } else if (answer.status === 401 || answer.status === 403) {
        document.querySelector("[data-status]").hidden = true; // this reader may not know
        return;
      } else showStatus(await answer.json());
    } catch {
      tell(false, "No response");
    }
  }
  clearTimeout(waiting);
  waiting = setTimeout(look, AGAIN_MS);
};
if (location.pathname === addressOfPath("/login/done")) announceLogin();
document.querySelector("form[data-submit]")?.submit();
if (document.querySelector("[data-status]")) {
  look();
  document.addEventListener("visibilitychange", () => document.hidden || look());
  addEventListener("session", look);
  document.querySelector("[data-log-in]").addEventListener("click", logInAgain);
}
