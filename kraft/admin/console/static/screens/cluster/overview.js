/** The first tab of the cluster: health, the picture of the nodes, rates, elections and findings. */

/** @import { Column } from "../../parts/table.js" */
import { h } from "../../core/dom.js";
import { count, moment } from "../../core/format.js";
import { link } from "../../core/route.js";
import { clusterView } from "../../core/sources.js";
import { icon } from "../../parts/icons.js";
import { ratePanel, replicaMarks, topicLink } from "../../parts/kafka.js";
import { badge, figures, notice, panel, prose } from "../../parts/page.js";
import { gapNotice, loaded, sampleAge } from "../../parts/states.js";
import { table } from "../../parts/table.js";
import { backupAge } from "../backups/screen.js";
import { findingsPanel } from "./findings.js";
import { nodesPanel } from "./nodes.js";
import { timelinePanel } from "./timeline.js";

const TONES = /** @type {const} */ ({
  healthy: "good",
  degraded: "warn",
  unavailable: "bad",
  unknown: "bad",
});

/** @type {Column<Api.LaggingPartition>[]} */
const LAGGING_COLUMNS = [
  { title: "Topic", class: "name", value: (row) => row.topic, cell: (row) => topicLink(row.topic) },
  { title: "Partition", numeric: true, value: (row) => row.partition },
  { title: "Replicas", cell: (row) => replicaMarks(row.replicas, row.leader, row.lagging, row.down) },
  {
    title: "State",
    value: (row) => row.state,
    cell: (row) => badge(row.state, row.state === "under-replicated" ? "warn" : "bad"),
  },
];

/** @returns {import("../../parts/filters.js").Tab} */
export function overviewTab() {
  const source = clusterView();
  const health = source.problem || source.data?.error ? "unknown" : source.data?.overview.health;
  const partial = health === "healthy" && source.data && partialHealth(source.data.overview);
  const tone = partial ? "plain" : health && TONES[health];
  const text = health === "unknown" ? health : source.data?.overview.health_text;
  const badges = h("span.inline", { role: "status" }, tone && badge([icon(tone), partial || text], tone));
  const content = loaded(source, (view) => [
    trouble(view),
    totals(view.overview),
    h(
      "div.columns",
      { class: health === "unknown" && "stale" },
      h("div.stack", {}, nodesPanel(view), timelinePanel(view), laggingPanel(view.overview)),
      h(
        "div.stack",
        {},
        ratePanel(view.rates, view.times),
        health !== "unknown" && findingsPanel(view.overview),
      ),
    ),
  ]);
  return { badges, actions: sampleAge(source), content };
}

/**
 * The words for a healthy cluster of which a part is not known; otherwise null.
 * @param {Api.ClusterOverview} overview
 */
function partialHealth({ gaps, hidden, restoring_topics, backup }) {
  if (backup && (backup.problems || backup.is_overdue)) return "healthy, but the backup is not";
  if (gaps.length) return "healthy, but not fully checked";
  if (hidden.length) return "healthy in the visible part";
  return restoring_topics ? "healthy, but not restored yet" : null;
}

/** @param {Api.ClusterPage} view */
function trouble({ error, time_ms, overview, gaps }) {
  if (error) {
    const title = `The cluster does not answer. This is its state at ${moment(time_ms)}.`;
    return notice("bad", h("strong", {}, title), h("p", {}, prose(error)));
  }
  if (!overview.symptoms.length)
    return gapNotice([...new Set([...overview.gaps, ...overview.hidden, ...gaps])]);
  return notice(
    TONES[overview.health],
    overview.symptoms.map(({ text }) => h("p", {}, prose(text))),
  );
}

/** @param {Api.ClusterOverview} overview */
function totals({ nodes, topics, internal_topics, partitions, under_replicated, offline, outdated, backup }) {
  /** Without a quorum or the list of partitions, a count of 0 is no good news. @param {number} number */
  const known = (number) => count((outdated || partitions === null) && !number ? null : number);
  /** @type {(label: string, role: "broker" | "controller") => Parameters<typeof figures>[0]} */
  const running = (label, role) => {
    const all = nodes.filter((node) => node.roles.includes(role) && !(role === "controller" && node.learner));
    const up = all.filter((node) => node.state === "up");
    return [
      label,
      all.length ? `${up.length} of ${all.length}` : count(null),
      up.length < all.length && "warn",
    ];
  };
  return figures(
    running("Brokers up", "broker"),
    running("Controllers up", "controller"),
    [
      "Topics",
      [
        count(topics && topics - internal_topics),
        internal_topics > 0 && h("small", {}, ` + ${internal_topics} internal`),
      ],
    ],
    ["Partitions", count(partitions)],
    ["Under-replicated", known(under_replicated), under_replicated > 0 && "warn"],
    ["Offline", known(offline), offline > 0 && "bad"],
    ...(backup ? [backupAge(backup)] : []),
  );
}

/** @param {Api.ClusterOverview} overview */
function laggingPanel({ lagging, under_replicated }) {
  if (!lagging.length) return null;
  const label = "Replicas out of sync";
  const rows = table(lagging, {
    label,
    columns: LAGGING_COLUMNS,
    key: (row) => `${row.topic} ${row.partition}`,
    pageSize: 10,
  });
  return panel(
    under_replicated > lagging.length ? `${label}: the worst ${count(lagging.length)}` : label,
    h("a", { href: link("topics", { unhealthy: true, internal: true }) }, "By topic"),
    rows,
  );
}
