/** Ends the session. */

import { apiUrl, asProblem, post } from "../core/api.js";
import { demandLogin, tellOtherTabsOfLogout } from "../core/login_state.js";
import { toast } from "./toast.js";

/** @param {string} note for the login form */
export async function logOut(note) {
  try {
    await post(apiUrl("logout"), {});
    demandLogin(note);
    tellOtherTabsOfLogout();
  } catch (error) {
    toast(`You are still logged in: ${asProblem(error).message}`);
  }
}
