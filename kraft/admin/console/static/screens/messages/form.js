/** The search form. Its fields are parameters of the link. */

/** @import { Props, View } from "../../core/dom.js" */
import { h } from "../../core/dom.js";
import { zoneName } from "../../core/format.js";
import { topicHref } from "../../core/links.js";
import { keep, redraw } from "../../core/render.js";
import { reloadAll } from "../../core/resource.js";
import { go, param } from "../../core/route.js";
import { withZone } from "../../core/typed_text.js";
import { button, checkbox, field, formValues, input, select } from "../../parts/controls.js";
import { icon } from "../../parts/icons.js";
import { prose } from "../../parts/page.js";
import { FORMATS } from "./formats.js";

const READ_FORMATS = { ...FORMATS, raw: "Raw" };
const SWITCHES = {
  uncommitted: "Include open and aborted transactions",
  stable_only: "Stable only: stop before open transactions",
  skip_undecodable: "Skip undecodable records",
};
const RARE_FIELDS = [
  "header",
  "partition",
  "until",
  "order",
  "key_format",
  "value_format",
  ...Object.keys(SWITCHES),
];
const SYNTAX =
  "A JSON field is a path such as `items[0].price`, then one of `= != < <= > >= ~` and a value. " +
  "Join fields or headers as in `a=1 && b=2`, and choices of fields by `||`.";

export function searchForm() {
  const state = keep("search form", () => ({ expanded: /** @type {boolean | null} */ (null) }));
  const expanded = state.expanded ?? RARE_FIELDS.some(param);
  const toggle = () => {
    state.expanded = !expanded;
    redraw();
  };
  const ranged = { disabled: Boolean(param("live")) };
  return h(
    "form.panel.search-form",
    { role: "search", onsubmit },
    h(
      "div.fields",
      {},
      text("Key", "key", "Whole key, or order-*"),
      text("Value contains", "value", "Any text"),
      text("JSON field", "field", "total>=100"),
      text("From", "start", "2h ago, 14:30, offset", ranged),
      h(
        "div.actions",
        {},
        button("More", toggle, { "aria-expanded": String(expanded) }),
        h("button.button.primary", {}, icon("search"), "Search"),
      ),
    ),
    h(
      "div.fields",
      { hidden: !expanded },
      text("Header", "header", "name=value, name~part"),
      text("Partitions", "partition", "All, or 0, 2", { pattern: "[0-9, ]*" }),
      text("Until", "until", "Time or offset", ranged),
      choice("Order", "order", { newest: "Newest first", oldest: "Oldest first" }, ranged),
      choice("Key format", "key_format", READ_FORMATS),
      choice("Value format", "value_format", READ_FORMATS),
      h(
        "div.form-foot",
        {},
        Object.entries(SWITCHES).map(([name, label]) =>
          checkbox(label, { name, checked: Boolean(param(name)) }),
        ),
        h("small", {}, prose(SYNTAX), ` Times are in ${zoneName()}.`),
      ),
    ),
  );
}

/** @param {SubmitEvent & { target: HTMLFormElement }} event */
function onsubmit(event) {
  event.preventDefault();
  const { start = "", until = "", ...values } = formValues(event.target);
  go(
    topicHref(param("topic"), "messages", {
      ...values,
      key_sha256: !values.key && param("key_sha256"),
      column: param("column"),
      start: withZone(start),
      until: withZone(until),
      live: param("live"),
    }),
  );
  reloadAll(); // An unchanged search runs again.
}

/** @type {(label: string, name: string, placeholder: string, props?: Props) => View} */
function text(label, name, placeholder, props) {
  return field(label, input(name, { type: "search", value: param(name), placeholder, ...props }));
}

/** @type {(label: string, name: string, options: Record<string, string>, props?: Props) => View} */
function choice(label, name, options, props) {
  return field(
    label,
    select(name, [["", "Automatic"], ...Object.entries(options)], { value: param(name), ...props }),
  );
}
