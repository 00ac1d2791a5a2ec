/** The links to the pages of a topic, a group, a queue, a mirror, a broker and a registry's subject. */

/** @import { Params } from "./route.js" */
import { link } from "./route.js";

/** @type {(topic: string, tab?: "messages" | "configs" | "schemas", params?: Params) => string} */
export const topicHref = (topic, tab, params) => link("topics", { topic, tab, ...params });

/** @type {(group: string) => string} */
export const groupHref = (group) => link("groups", { group });

/** @type {(queue: string) => string} */
export const queueHref = (queue) => link("queues", { queue });

/** @type {(mirror: string) => string} */
export const mirrorHref = (mirror) => link("mirrors", { mirror });

/** @type {(broker: number | string, tab?: "configs") => string} */
export const brokerHref = (broker, tab) => link("cluster", { broker, tab });

/** @type {(subject: string, version?: number) => string} */
export const subjectHref = (subject, version) => link("schemas", { subject, version });
