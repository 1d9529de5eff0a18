// Sends the requests of the pages. If the session has ended, the user logs in again beside the page, which keeps its state.
const CHANNEL = "login";

// The path prefix of a proxy, such as "/shop". This file is always at PREFIX/assets/request.js.
const ROOT = new URL("..", import.meta.url).pathname.slice(0, -1);
// Returns the address of a path of this node. Any other address is returned as it is.
export const addressOfPath = (path) => (/^\/(?!\/)/.test(path) ? transport.findAddress(path) : path);

let waiting;
const loggedIn = () => (waiting ??= new Promise((resolve) => {
  const dialog = document.createElement("dialog");
  dialog.className = "login-again";
  dialog.setAttribute("aria-labelledby", "login-again");
  dialog.innerHTML = '<p id="login-again">Your session has ended. Log in again to continue.</p><p><button type="button" class="main">Log in</button></p>';
  const channel = new BroadcastChannel(CHANNEL);
  channel.onmessage = () => {
    channel.close();
    dialog.remove();
    waiting = undefined;
    resolve();
  };
  dialog.querySelector("button").addEventListener("click", () => window.open(`${ROOT}/login?next=${ROOT}/login/done&why=ended`, "login", "width=480,height=640"));
  document.body.append(dialog);
  dialog.showModal();
}));

// Called by the page that a login beside another page ends with.
export const announceLogin = () => {
  const channel = new BroadcastChannel(CHANNEL);
  channel.postMessage("done");
  channel.close();
  window.close();
};

const sendWithSession = async (address, options) => {
  const answer = await fetch(address, options);
  if (answer.status !== 401) return answer;
  await loggedIn();
  return fetch(address, options);
};

let transport = { findAddress: (path) => ROOT + path, send: sendWithSession, openSocket: (address) => new WebSocket(address) };

// An embedded dashboard has no session, and other routes.
export const replaceTransport = (other) => {
  transport = other;
};

export const request = (path, options) => transport.send(addressOfPath(path), options);
export const openSocket = (address) => transport.openSocket(address);
