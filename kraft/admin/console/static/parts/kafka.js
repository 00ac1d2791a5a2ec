/** Shows links, replicas, group states, estimates, rates and config values alike on all screens. */

/** @import { Content, View } from "../core/dom.js" */
/** @import { Tone } from "./page.js" */
import { h } from "../core/dom.js";
import { compact, count, duration, rate, size, visibleName } from "../core/format.js";
import { brokerHref, groupHref, topicHref } from "../core/links.js";
import { chart, rangeChoice } from "./chart.js";
import { badge, muted, panel, spoken } from "./page.js";

/** @type {Record<string, Tone>} */
const GROUP_TONES = { Stable: "good", Empty: "plain", Dead: "bad" };

/** @type {(topic: string) => View} */
export const topicLink = (topic) => h("a", { href: topicHref(topic) }, topic);

/** @type {(group: string) => View} */
export const groupLink = (group) => h("a", { href: groupHref(group) }, visibleName(group));

/** @type {(broker: number) => View} */
export const brokerLink = (broker) => h("a", { href: brokerHref(broker) }, `Broker ${broker}`);

/**
 * The records that a change would delete. Markers, aborted records and compacted records take offsets too.
 * @type {(records: number | null) => string}
 */
export const recordCount = (records) => (records ? "at most " : "") + count(records);

/**
 * The size of a topic. The brokers do not report the segments in tiered storage.
 * @type {(bytes: number | null, isLocal: boolean) => string}
 */
export const topicSize = (bytes, isLocal) => (bytes !== null && isLocal ? "at least " : "") + size(bytes);

/**
 * The figure for a topic's bytes in the bucket, if the cluster has a bucket.
 * @type {(bytes: number | null) => [string, string][]}
 */
export const bucketFigures = (bytes) => (bytes === null ? [] : [["In the bucket", size(bytes)]]);

/** @type {(node: Api.NodeOverview) => Content} */
export function nodeBadges({ state, drain, full_disks }) {
  return [
    badge(state, state === "up" ? "good" : "bad"),
    drain && badge(drain, "warn"),
    full_disks > 0 && badge(full_disks > 1 ? `${full_disks} disks full` : "disk full", "bad"),
  ];
}

/** @type {(state: string) => View} */
export const groupState = (state) => badge(state || "Unknown", GROUP_TONES[state] ?? "warn");

/**
 * The brokers of a partition. The leader is filled. A replica that lags or is `down` has a dashed border.
 * @type {(replicas: number[], leader: number | null, lagging: number[], down: number[]) => View}
 */
export function replicaMarks(replicas, leader, lagging, down) {
  const marks = replicas.map((id) => {
    const healthy = id === leader ? ["leader", "leader"] : ["", "in sync"];
    const running = lagging.includes(id) ? ["warn", "lagging"] : healthy;
    const [tone, role] = down.includes(id) ? ["bad", "down"] : running;
    return h("span.replica", { class: tone, title: role }, id, spoken(` ${role}`));
  });
  return h("span.inline", {}, marks);
}

/** @type {(partition: { replicas: number[], leader: number | null, isr: number[] }, down: number[]) => View} */
export function partitionMarks({ replicas, leader, isr }, down) {
  const lagging = replicas.filter((id) => leader === null || !isr.includes(id));
  return replicaMarks(replicas, leader, lagging, down);
}

export function replicaLegend() {
  return h(
    "span.inline",
    { "aria-hidden": "true" },
    h("span.replica.leader", {}, "leader"),
    h("span.replica", {}, "in sync"),
    h("span.replica.warn", {}, "lagging"),
    h("span.replica.bad", {}, "down"),
  );
}

/**
 * The records and the bytes a second. A rate that lacks some partitions is a lower bound.
 * @type {(point: Api.RatePoint) => [string, string]}
 */
export function rateTexts({ records_per_second, bytes_per_second, lacks_records, lacks_bytes }) {
  return [
    `${lacks_records ? "≥ " : ""}${rate(records_per_second)}`,
    `${lacks_bytes ? "≥ " : ""}${size(bytes_per_second)}/s`,
  ];
}

/** @type {(rates: Api.RatePoint[], times: Api.SampleTimes) => Content} */
export function ratePanel(rates, times) {
  const latest = rates.findLast((point) => times.now_ms - point.time_ms <= times.gap_ms);
  return panel(
    "Records written",
    h("div.actions", {}, latest && muted(rateTexts(latest).join(" · ")), rangeChoice(times)),
    chart(
      "Records a second",
      rates.map((point) => [point.time_ms, point.records_per_second]),
      compact,
      times,
    ),
  );
}

/**
 * A config's exact value. A number of milliseconds or bytes is repeated with its unit.
 * @type {(key: string, value: string | null, sensitive?: boolean) => Content}
 */
export function configValue(key, value, sensitive = false) {
  if (sensitive) return muted("hidden");
  if (!value) return muted(value === null ? "not set" : "empty");
  const amount = Number(value);
  const format = (key.endsWith(".ms") && duration) || (key.endsWith(".bytes") && size);
  const readable = format && amount > 0 && (Number.isSafeInteger(amount) ? format(amount) : "unlimited");
  return [h("code", {}, value), readable && h("small", {}, ` (${readable})`)];
}
