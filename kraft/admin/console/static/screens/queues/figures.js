/** Shows a queue's figures alike in the list and on the queue's page. */

/** @import { Content } from "../../core/dom.js" */
import { count, duration, UNKNOWN } from "../../core/format.js";
import { badge } from "../../parts/page.js";

/** @typedef {Api.QueueLine | Api.QueueDetails} Queue */

/**
 * A sum over the partitions. If a partition's number is unknown, the sum is a minimum.
 * @type {(queue: Queue, sum: number | null) => string}
 */
export const sumText = (queue, sum) => (sum !== null && queue.is_partial ? "≥ " : "") + count(sum);

/**
 * The depth is a maximum if it may count transaction markers.
 * @param {Queue} queue
 */
export function depthText(queue) {
  if (!queue.depth_is_maximum) return sumText(queue, queue.depth);
  return (queue.is_partial ? "≈ " : "≤ ") + count(queue.depth);
}

/** @type {(ms: number | null | undefined) => string} */
export const ageText = (ms) => (ms === 0 ? "0 s" : duration(ms));

/** @type {(queue: Queue | Api.TopicDepth) => string} */
export const oldestText = (queue) => (queue.oldest_is_partial ? "≥ " : "") + ageText(queue.oldest_ms);

/**
 * The number of dead letters. In a topic of several queues, the number is a maximum.
 * @param {Queue} queue
 */
export function deadLettersText({ dead_letters: dlq, are_settings_known }) {
  if (!dlq) return are_settings_known ? "off" : UNKNOWN;
  return (dlq.is_shared && dlq.count ? "≤ " : "") + count(dlq.count);
}

/** @type {(queue: Queue) => Content} */
export function noteBadges({ note }) {
  const parts = note.split(", ").filter(Boolean);
  return parts.map((part) => badge(part, part === "no workers" ? "warn" : "bad"));
}
