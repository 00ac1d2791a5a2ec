/** Follows a topic's newest records. The tail disconnects while the tab is hidden or the user has paused. */

import { apiUrl } from "../../core/api.js";
import { redraw } from "../../core/render.js";
import { param, queryString } from "../../core/route.js";
import { hasConditions, selection } from "./query.js";
import { LISTED_CHARACTERS, PAGE_RECORDS, Search } from "./search.js";

const FRAME_MS = 500;
const BAD_REQUEST = 400;
const RETRY_MS = 3000;
/** After this many records the tail jumps to the end, so a busy topic cannot leave the tail behind. */
const RECORDS_BEFORE_JUMP = 1000;
/** A tail with conditions looks back this far, instead of searching the whole topic first. */
const LOOK_BACK_MS = 60_000;

export class Tail {
  /**
   * The records on the page, newest first.
   * @type {Api.FoundRecord[]}
   */
  records = [];
  paused = false;
  #began = Date.now();
  #timer = 0;
  #offline = "";
  #wasInterrupted = false;

  /**
   * @param {string} topic
   * @param {AbortSignal} signal ends the tail
   */
  constructor(topic, signal) {
    this.topic = topic;
    this.signal = signal;
    this.search = this.#connect();
    document.addEventListener("visibilitychange", () => this.#advance(), { signal });
    signal.addEventListener("abort", () => this.search.stop());
  }

  togglePause() {
    this.paused = !this.paused;
    this.#advance();
    redraw();
  }

  /** @returns {Search} */
  #connect() {
    const range = {
      start: null,
      until: null,
      look_back_ms: hasConditions() && Date.now() - this.#began + LOOK_BACK_MS,
      last: PAGE_RECORDS,
      follow: true,
      limit: RECORDS_BEFORE_JUMP,
    };
    const query = queryString({ ...selection(), ...range, max_text: LISTED_CHARACTERS });
    return new Search(apiUrl("topics", this.topic, "search") + query, () => this.#schedule());
  }

  #schedule() {
    if (this.search.problem) redraw();
    if (this.search.problem?.status === BAD_REQUEST) return;
    this.#timer ||= setTimeout(() => this.#advance(), this.search.problem ? RETRY_MS : FRAME_MS);
  }

  /** Shows the records that have arrived, and connects or disconnects. */
  #advance() {
    clearTimeout(this.#timer);
    this.#timer = 0;
    const { records, running, problem, progress } = this.search;
    if (this.signal.aborted || this.paused || document.hidden) {
      this.search.stop();
      return;
    }
    const fresh = records.length > 0 && records.at(-1) !== this.records[0];
    if (fresh && !(this.records.length && isReading())) this.records = records.toReversed();
    const hasRecovered = this.#wasInterrupted && !problem && Boolean(progress?.following);
    if (hasRecovered) this.records = records.toReversed(); // the topic may have been replaced
    this.#wasInterrupted = Boolean(problem) || (this.#wasInterrupted && !hasRecovered);
    const offline = String(progress?.offline);
    if (!running) this.search = this.#connect();
    if (fresh || problem || hasRecovered || offline !== this.#offline) redraw();
    this.#offline = offline;
  }
}

/** The rows stand still while the user points at, selects or has opened a record. */
export function isReading() {
  const pointed = matchMedia("(hover: hover)").matches && document.querySelector("tbody:hover");
  const selected = getSelection()?.isCollapsed === false;
  return Boolean(param("record") || pointed || selected || document.querySelector("tbody :focus-visible"));
}
