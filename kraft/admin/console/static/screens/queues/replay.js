/** The dialog that moves a queue's dead letters back into the queue. */

import { apiUrl, post } from "../../core/api.js";
import { h } from "../../core/dom.js";
import { count, plural, visibleName } from "../../core/format.js";
import { optionalNumber } from "../../core/typed_text.js";
import { openChange } from "../../parts/change.js";
import { checkbox, field, input } from "../../parts/controls.js";
import { figures, notice, prose } from "../../parts/page.js";
import { sentence } from "../../parts/states.js";

/** @param {string} queue */
export function openDeadLetterReplay(queue) {
  openChange({
    title: `Replay the dead letters of ${visibleName(queue)}`,
    verb: "Replay",
    fields: () => [
      field(
        "Dead letters",
        input("limit", { type: "number", min: 1, placeholder: "All" }),
        "The oldest go first.",
      ),
      checkbox("Keep the dead letters in their topic", { name: "keep" }),
      checkbox("Repeat earlier replays", { name: "again" }),
      checkbox("For all groups", { name: "all_groups" }),
    ],
    async preview(values, signal) {
      const options = {
        limit: optionalNumber(values.limit),
        keep: Boolean(values.keep),
        again: Boolean(values.again),
        all_groups: Boolean(values.all_groups),
      };
      /** @type {{ id: string, plan: Api.LetterReplay }} */
      const { id, plan } = await post(apiUrl("queues", { queue }, "replay"), options, signal);
      const view = () => [
        figures(
          ["Tasks to send again", count(plan.count)],
          ["Replayed before", count(plan.replayed)],
          ["Dead letters to remove", count(plan.removed)],
        ),
        plan.superseded > 0 &&
          h("p", {}, `Left out, because their keys have newer records: ${count(plan.superseded)}.`),
        plan.audience && h("p", {}, plan.audience),
        plan.notes.map((note) => notice("warn", prose(sentence(note)))),
      ];
      /** @param {Api.LetterReplay} done */
      const outcome = (done) => ({
        message:
          done.count || !done.removed
            ? `Sent ${plural(done.count, "task")} again.`
            : `Removed ${plural(done.removed, "dead letter")}.`,
      });
      return { id, blocked: plan.count + plan.removed === 0, view, outcome };
    },
  });
}
