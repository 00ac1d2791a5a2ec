/** Renders the whole page after each change, and keeps state for as long as the page asks for that state. */

/** @import { Content } from "./dom.js" */
import { patch } from "./dom.js";

/** @type {() => Content} */
let page = () => null;
let scheduled = false;
/** @type {Map<string, { state: unknown, lifetime: AbortController, used: boolean }>} */
const states = new Map();

/** @type {(view: () => Content) => void} */
export function mount(view) {
  page = view;
  document.body.replaceChildren(); // the page's own text is for a failed start
  redraw();
}

/** Schedules one rendering for all changes of the current task. */
export function redraw() {
  if (scheduled) return;
  scheduled = true;
  queueMicrotask(render);
}

/**
 * Returns the state called `name`, which the first call creates.
 *
 * The first rendering that does not ask for the state drops the state, and aborts its signal.
 * @template State
 * @param {string} name
 * @param {(signal: AbortSignal) => State} create
 * @returns {State}
 */
export function keep(name, create) {
  let entry = states.get(name);
  if (!entry) {
    const lifetime = new AbortController();
    entry = { state: create(lifetime.signal), lifetime, used: true };
    states.set(name, entry);
  }
  entry.used = true;
  return /** @type {State} */ (entry.state);
}

function render() {
  scheduled = false;
  for (const entry of states.values()) entry.used = false;
  patch(document.body, [page()]);
  for (const [name, entry] of states) {
    if (entry.used) continue;
    states.delete(name);
    entry.lifetime.abort();
  }
}
