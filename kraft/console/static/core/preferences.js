/** Stores the user's preferences in the browser. They last for the page's life where storage is switched off. */

import { redraw } from "./render.js";

/** @typedef {"theme" | "shortcuts"} Preference */

/** @type {Map<Preference, string>} */
const unsaved = new Map();

/** @type {(name: Preference) => string | null} */
export function preference(name) {
  try {
    return unsaved.get(name) ?? localStorage.getItem(`kraft.${name}`);
  } catch {
    return null;
  }
}

/** @type {(name: Preference, value: string) => void} */
export function prefer(name, value) {
  try {
    localStorage.setItem(`kraft.${name}`, value);
  } catch {
    unsaved.set(name, value);
  }
  redraw();
}
