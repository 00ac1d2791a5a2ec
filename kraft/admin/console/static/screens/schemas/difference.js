/** Shows the changed lines of a schema. */

import { h } from "../../core/dom.js";
import { muted } from "../../parts/page.js";

const ELEMENTS = { "+": "ins.good", "-": "del.bad", " ": "span", "…": "span.muted" };
/** Each line is an element. */
const MAX_LINES = 2000;

/** @param {Api.DifferenceLine[]} lines */
export function differenceView(lines) {
  if (!lines.length) return muted("The texts and references are the same.");
  return h(
    "div.value-block.difference",
    {},
    lines.slice(0, MAX_LINES).map(({ sign, text }) => h(ELEMENTS[sign], {}, `${sign} ${text}`)),
    lines.length > MAX_LINES && muted(`… and ${lines.length - MAX_LINES} more lines`),
  );
}
