/** Whether the page must ask for a login, and why. */

import { redraw } from "./render.js";

/** @type {{ note: string } | null} */
let demand = null;
let hadSession = false;

/** The tabs of one browser share the session's cookie, and so end together. */
const logouts = new BroadcastChannel("logout");
logouts.onmessage = () => demandLogin("You have logged out in another tab.");

export function tellOtherTabsOfLogout() {
  logouts.postMessage(null);
}

export function loginDemand() {
  return demand;
}

/** Replaces the page by the login form. A second call keeps the first note. */
export function demandLogin(note = hadSession ? "Your session has ended." : "") {
  demand ??= { note };
  redraw();
}

/** Notes that the server knows the user. */
export function sessionSeen() {
  hadSession = true;
}

export function loginDone() {
  demand = null;
  redraw();
}
