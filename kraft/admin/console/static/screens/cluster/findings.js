/** The doctor's findings, each with its next step. */

import { h } from "../../core/dom.js";
import { moment } from "../../core/format.js";
import { keep } from "../../core/render.js";
import { doctorReport } from "../../core/sources.js";
import { button } from "../../parts/controls.js";
import { icon } from "../../parts/icons.js";
import { empty, firstOf, panel, prose, spoken } from "../../parts/page.js";
import { gapNotice, loaded } from "../../parts/states.js";

const TONES = /** @type {const} */ ({ critical: "bad", warning: "warn", note: "plain" });
const SHOWN_SUBJECTS = 4;

/**
 * An examination is costly, so the panel repeats the examination when the state of the cluster changes.
 * @param {Api.ClusterOverview} overview
 */
export function findingsPanel({ health, nodes, backup }) {
  const source = doctorReport();
  const state = [health, backup?.problems, backup?.is_overdue, ...nodes.map((node) => node.state)].join();
  const examined = keep("examined", () => ({ state }));
  if (examined.state !== state) source.refresh();
  examined.state = state;
  return panel(
    "Doctor",
    h(
      "div.actions",
      {},
      source.data && h("small", {}, `Examined ${moment(source.data.time_ms)}`),
      button(source.refreshing ? "Examining…" : "Examine again", () => source.refresh(), { class: "small" }),
    ),
    loaded(source, ({ findings, gaps, incomplete }) => [
      findings.length
        ? h("ul.findings", { "aria-label": "Findings" }, findings.map(finding))
        : empty(
            "No findings",
            incomplete.length
              ? "Some checks are incomplete."
              : "The examination found nothing that needs attention.",
          ),
      gapNotice(gaps),
      incomplete.length > 0 && h("p.muted.padded", {}, `Not fully checked: ${incomplete.join(", ")}.`),
    ]),
  );
}

/** @param {Api.DoctorReport["findings"][number]} found */
function finding({ severity, summary, subjects, advice, command }) {
  return h(
    "li",
    { class: TONES[severity] },
    icon(TONES[severity]),
    h("h3", {}, spoken(`${severity}: `), summary),
    subjects.length > 0 && h("p", {}, firstOf(subjects, SHOWN_SUBJECTS, String)),
    h("p.muted", {}, prose(advice)),
    command && h("code.command", {}, command),
  );
}
