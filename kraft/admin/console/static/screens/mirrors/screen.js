/** The mirrors screen: the list of all mirrors, or one mirror. */

/** @import { Column } from "../../parts/table.js" */
import { h } from "../../core/dom.js";
import { mirrorHref } from "../../core/links.js";
import { hasParam, param } from "../../core/route.js";
import { mirrorList } from "../../core/sources.js";
import { empty, heading, prose } from "../../parts/page.js";
import { gapNotice, loaded } from "../../parts/states.js";
import { numbers, table } from "../../parts/table.js";
import { ageText } from "../queues/figures.js";
import { lagText, mirrorDetail, stateBadges } from "./detail.js";

const CREATION = "`kraft mirrors create NAME --source HOST:PORT --all` previews a new mirror.";

/** @type {Column<Api.MirrorStatus>[]} */
const COLUMNS = [
  {
    title: "Mirror",
    class: "name",
    value: (row) => row.name,
    cell: (row) => h("a", { href: mirrorHref(row.name) }, row.name),
  },
  { title: "State", value: (row) => row.state, cell: (row) => stateBadges(row, row.problems) },
  { title: "Source", class: "name", minor: true, value: (row) => row.source },
  numbers("Topics", (row) => row.topics.length, { minor: true }),
  numbers("Groups", (row) => row.groups.length, { minor: true }),
  numbers("Lag", (row) => row.lag, { text: lagText }),
  numbers("Behind", (row) => row.lag_ms, { format: ageText }),
];

export function mirrorsScreen() {
  if (hasParam("mirror")) return mirrorDetail(param("mirror"));
  return [heading("Mirrors"), loaded(mirrorList(), mirrorTable)];
}

/** @param {Api.MirrorList} page */
function mirrorTable({ mirrors, gaps }) {
  const content = table(mirrors, {
    label: "Mirrors",
    columns: COLUMNS,
    key: (row) => row.name,
    sort: "mirror",
    empty: empty(
      "No mirrors",
      "A mirror copies another cluster's topics and groups, and keeps their offsets.",
    ),
  });
  return [gapNotice(gaps), h("div.panel", {}, content), h("p.muted", {}, prose(CREATION))];
}
