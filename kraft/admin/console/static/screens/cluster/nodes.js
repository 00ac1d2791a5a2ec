/** The picture of the cluster: the controllers, their links to the brokers, and each broker's replicas. */

/** @import { View } from "../../core/dom.js" */
import { h } from "../../core/dom.js";
import { count, plural } from "../../core/format.js";
import { brokerLink, nodeBadges, rateTexts } from "../../parts/kafka.js";
import { panel, spoken } from "../../parts/page.js";

const MAX_SQUARES = 100;
const SQUARES_IN_A_ROW = 20;
/** Above this number, brokers are drawn in several rows, without links. */
const MAX_LINKED_BROKERS = 4;
/** Above this number, a broker gets a tile instead of a card, so that all brokers fit on a screen. */
const MAX_CARDS = 12;
const REPLICA_KINDS = /** @type {const} */ (["leading", "following", "lagging", "down"]);

/** @param {Api.ClusterPage} view */
export function nodesPanel({ overview: { nodes, quorum }, broker_rates }) {
  const controllers = nodes.filter((node) => node.roles.includes("controller"));
  const brokers = nodes.filter((node) => node.roles.includes("broker"));
  const most = Math.max(...brokers.map((node) => node.replicas), 1);
  const scale = Math.ceil(most / MAX_SQUARES);
  const tiled = brokers.length > MAX_CARDS;
  const linked = brokers.length <= MAX_LINKED_BROKERS;
  return panel(
    "Nodes",
    h(
      "small",
      {},
      tiled ? `A full bar is ${plural(most, "replica")}` : `One square is ${plural(scale, "replica")}`,
    ),
    h(
      "div.picture",
      { class: linked && "linked" },
      h(
        "ul.controllers",
        { "aria-label": "Controllers" },
        controllers.map((node) => controllerCard(node, quorum)),
      ),
      linked && links(controllers, brokers),
      tiled
        ? tiles(brokers, broker_rates, most)
        : h(
            "ul.brokers",
            { "aria-label": "Brokers" },
            brokers.map((node) => brokerCard(node, broker_rates[node.node_id], scale)),
          ),
    ),
  );
}

/** @type {(node: Api.NodeOverview, quorum: Api.QuorumOverview | null) => View} */
function controllerCard({ node_id, state, active_controller, learner }, quorum) {
  const lag = quorum?.voters.find((voter) => voter.node_id === node_id)?.lag;
  const standby = learner ? "learner, no vote" : lag ? `${count(lag)} behind` : "standby";
  const role = active_controller ? `active, epoch ${count(quorum?.epoch)}` : standby;
  const card = h(
    "div.node",
    { class: state === "up" ? active_controller && "active" : "bad" },
    h("strong", {}, `Controller ${node_id}`),
    h("small", {}, state === "up" ? role : state),
  );
  return h("li", { key: node_id }, card);
}

/**
 * The metadata feed from the active controller to each broker.
 * @type {(controllers: Api.NodeOverview[], brokers: Api.NodeOverview[]) => View | null}
 */
function links(controllers, brokers) {
  if (!controllers.length) return null;
  const active = controllers.findIndex((node) => node.active_controller);
  const from = (100 * (active + 0.5)) / controllers.length;
  const paths = brokers.map((node, index) => {
    const to = (100 * (index + 0.5)) / brokers.length;
    return h("path", { class: node.state !== "up" && "bad", d: `M${from} 0C${from} 9 ${to} 1 ${to} 10` });
  });
  return h(
    "svg.links",
    { viewBox: "0 0 100 10", preserveAspectRatio: "none", "aria-hidden": "true" },
    active >= 0 && paths,
  );
}

/**
 * A broker's replicas, in the order of REPLICA_KINDS.
 * @param {Api.NodeOverview} node
 */
function replicaCounts({ state, leaders, in_sync, replicas }) {
  return state === "up"
    ? [leaders, Math.max(in_sync - leaders, 0), replicas - in_sync, 0]
    : [0, 0, 0, replicas];
}

/**
 * The tiles of many brokers, by rack.
 * @type {(brokers: Api.NodeOverview[], rates: Api.ClusterPage["broker_rates"], most: number) => View}
 */
function tiles(brokers, rates, most) {
  const racks = [...new Set(brokers.map((node) => node.rack ?? ""))].sort();
  const lists = racks.map((rack) => {
    const title = rack ? `Brokers in rack ${rack}` : racks.length > 1 ? "Brokers without a rack" : "Brokers";
    const members = brokers.filter((node) => (node.rack ?? "") === rack);
    return [
      h("h3.rack", {}, title),
      h(
        "ul.tiles",
        { "aria-label": title },
        members.map((node) => brokerTile(node, rates[node.node_id], most)),
      ),
    ];
  });
  const legend = REPLICA_KINDS.map((kind) => h("span", { class: kind }, kind));
  return h("div", {}, lists, h("p.legend", {}, legend));
}

/** @type {(node: Api.NodeOverview, written: Api.RatePoint | undefined, most: number) => View} */
function brokerTile(node, written, most) {
  const counts = replicaCounts(node);
  const words = REPLICA_KINDS.flatMap((kind, index) =>
    counts[index] ? `${count(counts[index])} ${kind}` : [],
  );
  let end = 0;
  const parts = counts.map((amount, index) => {
    const x = end;
    end += (100 * amount) / most;
    return amount > 0 && h("rect", { class: REPLICA_KINDS[index], x, width: end - x, height: 1 });
  });
  const isPlain = node.state === "up" && !node.drain && !node.full_disks;
  return h(
    "li.node",
    { key: node.node_id, class: node.state !== "up" && "bad", title: [node.address, ...words].join(" · ") },
    brokerLink(node.node_id),
    h("svg.share", { viewBox: "0 0 100 1", preserveAspectRatio: "none", "aria-hidden": "true" }, parts),
    spoken(words.join(", ")),
    isPlain ? written && h("small", {}, rateTexts(written)[0]) : h("span.inline", {}, nodeBadges(node)),
  );
}

/** @type {(node: Api.NodeOverview, written: Api.RatePoint | undefined, scale: number) => View} */
function brokerCard(node, written, scale) {
  const up = node.state === "up";
  const counts = replicaCounts(node);
  const machine = typeof node.machine === "number" && ` · machine ${node.machine}`;
  return h(
    "li.node",
    { key: node.node_id, class: !up && "bad" },
    h("div.node-head", {}, h("h3", {}, brokerLink(node.node_id)), h("span.inline", {}, nodeBadges(node))),
    h("small", {}, node.address ?? "address unknown", machine, node.rack && ` · rack ${node.rack}`),
    squares(counts.map((amount) => Math.ceil(amount / scale))),
    h(
      "p.legend",
      {},
      REPLICA_KINDS.map(
        (kind, index) => counts[index] > 0 && h("span", { class: kind }, `${count(counts[index])} ${kind}`),
      ),
    ),
    up &&
      written &&
      h("p.node-rate", {}, h("strong", {}, rateTexts(written)[0]), h("small", {}, rateTexts(written)[1])),
  );
}

/** @param {number[]} counts of squares, in the order of REPLICA_KINDS */
function squares(counts) {
  let drawn = 0;
  const nextSquare = () => {
    const index = drawn++;
    return `M${(index % SQUARES_IN_A_ROW) * 10 + 1} ${Math.floor(index / SQUARES_IN_A_ROW) * 10 + 1}h7v7h-7z`;
  };
  const paths = counts.map((length, index) =>
    h("path", { class: REPLICA_KINDS[index], d: Array.from({ length }, nextSquare).join("") }),
  );
  const rows = Math.max(Math.ceil(drawn / SQUARES_IN_A_ROW), 1);
  return h(
    "svg.squares",
    { viewBox: `0 0 ${SQUARES_IN_A_ROW * 10} ${rows * 10}`, "aria-hidden": "true" },
    paths,
  );
}
