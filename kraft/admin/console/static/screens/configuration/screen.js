/** The configuration screen: the keys that differ from the default, or between brokers or topics. */

/** @import { Content } from "../../core/dom.js" */
/** @import { Column } from "../../parts/table.js" */
import { h } from "../../core/dom.js";
import { plural } from "../../core/format.js";
import { brokerHref, topicHref } from "../../core/links.js";
import { param } from "../../core/route.js";
import { configComparison } from "../../core/sources.js";
import { button, iconButton } from "../../parts/controls.js";
import { filterBox, filtered, tabbed, toggle } from "../../parts/filters.js";
import { configValue } from "../../parts/kafka.js";
import { badge, empty, firstOf, heading, muted } from "../../parts/page.js";
import { gapNotice, loaded } from "../../parts/states.js";
import { table } from "../../parts/table.js";
import { openSettingChange } from "./change.js";

const UNFOLDED_NAMES = 3;
const FOLDED_NAMES = 100;
const SHOWN_VARIANTS = 20;
/** Of a key in which all brokers are meant to differ, a few values are enough. */
const SHOWN_IDENTITIES = 5;

const TABS = [
  { name: "", title: "Brokers", view: () => comparisonTab("broker") },
  { name: "topics", title: "Topics", view: () => comparisonTab("topic") },
];

export function configurationScreen() {
  const { links, actions, content } = tabbed(TABS, "configuration");
  return [heading("Configuration", { beside: links, actions }), content];
}

/** @param {"broker" | "topic"} scope */
function comparisonTab(scope) {
  const source = configComparison(scope);
  const actions = [
    iconButton("replay", "Compare again", () => source.refresh()),
    scope === "broker" && button("Change a setting", () => openSettingChange(), { class: "primary" }),
  ];
  return { actions, content: loaded(source, comparisonView) };
}

/** @param {Api.ConfigComparison} comparison */
function comparisonView(comparison) {
  const { scope, names, differences, gaps } = comparison;
  const rows = filtered(differences, (row) => [row.key, ...row.variants.map((each) => each.value)].join(" "))
    .filter((row) => !param("unequal") || isUnequal(row))
    .sort(
      (a, b) => Number(isUnequal(b)) - Number(isUnequal(a)) || Number(a.is_identity) - Number(b.is_identity),
    );
  /** @type {Column<Api.ConfigDifference>[]} */
  const columns = [
    {
      title: "Setting",
      class: "name",
      value: (row) => row.key,
      cell: (row) =>
        h(
          "span.inline",
          {},
          h("code", {}, row.key),
          isUnequal(row) && badge("differs", scope === "broker" ? "warn" : "plain"),
        ),
    },
    {
      title: "Default",
      class: "name",
      minor: true,
      cell: (row) => (row.default === null ? muted("–") : configValue(row.key, row.default)),
    },
    {
      title: `Values by ${scope}`,
      class: "name half links-in-text",
      cell: (row) => variantsView(row, comparison),
    },
  ];
  const toolbar = h(
    "div.toolbar",
    {},
    filterBox("Filter settings and values"),
    toggle("unequal", `Only differences between ${scope}s`),
    h(
      "span.tally",
      { role: "status" },
      `${plural(rows.length, "setting")} of ${plural(names.length, scope)}`,
    ),
  );
  const none = differences.length
    ? empty("No setting matches", "This table omits settings that have their default everywhere.")
    : empty("No differences", `Every ${scope} has the default of every setting.`);
  return [
    gapNotice(gaps),
    h(
      "div.panel.configs",
      {},
      toolbar,
      table(rows, { label: "Differences", columns, key: (row) => row.key, empty: none }),
    ),
  ];
}

/**
 * Keys such as `node.id` must differ, and do not count.
 * @param {Api.ConfigDifference} difference
 */
function isUnequal({ variants, is_identity }) {
  return variants.length > 1 && !is_identity;
}

/** @type {(difference: Api.ConfigDifference, comparison: Api.ConfigComparison) => Content} */
function variantsView({ key, variants, sensitive, is_identity }, comparison) {
  const shown = is_identity && variants.length > SHOWN_VARIANTS ? SHOWN_IDENTITIES : SHOWN_VARIANTS;
  const lines = variants
    .slice(0, shown)
    .map(({ value, names, is_default }) =>
      h(
        "div.variant",
        {},
        h(
          "span",
          { class: is_default && "muted" },
          configValue(key, value, sensitive),
          is_default && value !== null && h("small", {}, " (the default)"),
        ),
        h("div", {}, owners(names, comparison)),
      ),
    );
  return [lines, variants.length > shown && muted(`and ${plural(variants.length - shown, "other value")}`)];
}

/**
 * The brokers or topics that share a value. Many names are folded.
 * @type {(names: string[], comparison: Api.ConfigComparison) => Content}
 */
function owners(names, { scope, names: compared, gaps }) {
  const links = firstOf(names, FOLDED_NAMES, (name) =>
    scope === "broker"
      ? h("a", { href: brokerHref(name, "configs") }, `broker ${name}`)
      : h("a", { href: topicHref(name, "configs") }, name),
  );
  const all = names.length > 1 && names.length === compared.length && !gaps.length;
  if (!all && names.length <= UNFOLDED_NAMES) return links;
  return h("details", {}, h("summary.muted", {}, all && "all ", plural(names.length, scope)), links);
}
