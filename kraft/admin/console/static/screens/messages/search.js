/** Runs a search, and collects its records and its progress. */

import { asProblem, getLines, Problem } from "../../core/api.js";

export const PAGE_RECORDS = 50;
/** Characters of a key or value in the list. An open record is loaded whole. */
export const LISTED_CHARACTERS = 300;

/** @typedef {Api.RecordLine | Api.ProgressLine | Api.EndLine | Api.ErrorLine} SearchLine */

export class Search {
  /**
   * The latest PAGE_RECORDS matches, in the order of their arrival.
   * @type {Api.FoundRecord[]}
   */
  records = [];
  /** @type {Api.ProgressLine | Api.EndLine | null} */
  progress = null;
  /** @type {Problem | null} */
  problem = null;
  running = true;
  #stopper = new AbortController();

  /**
   * @param {string} url
   * @param {() => void} changed
   */
  constructor(url, changed) {
    this.changed = changed;
    this.#run(url);
  }

  stop() {
    this.#stopper.abort();
  }

  /** @param {string} url */
  async #run(url) {
    try {
      for await (const lines of getLines(url, this.#stopper.signal)) {
        for (const line of lines) this.#take(line);
        this.records = this.records.slice(-PAGE_RECORDS);
        this.changed();
      }
      if (this.progress?.type !== "end") throw new Problem("The search was interrupted", "Search again.");
    } catch (error) {
      if (!this.#stopper.signal.aborted) this.problem = asProblem(error);
    }
    this.running = false;
    this.changed();
  }

  /** @param {SearchLine} line */
  #take(line) {
    if (line.type === "error") throw new Problem(line.error.reason, line.error.next_step);
    if (line.type === "record") this.records.push(line.record);
    else this.progress = line;
  }
}
