/** The dialog that deletes a group. */

import { apiUrl, post } from "../../core/api.js";
import { count, visibleName } from "../../core/format.js";
import { link } from "../../core/route.js";
import { openChange } from "../../parts/change.js";
import { lagText } from "../../parts/lag.js";
import { figures, notice, prose } from "../../parts/page.js";

/** @param {string} group */
export function openGroupDeletion(group) {
  const name = visibleName(group);
  openChange({
    title: `Delete ${name}`,
    verb: "Delete group",
    destructive: true,
    async preview() {
      /** @type {{ id: string, plan: Api.GroupDeletionPlan }} */
      const { id, plan } = await post(apiUrl("groups", { group }, "delete"), {});
      const [doomed] = plan.groups;
      const view = () => [
        figures(
          ["Topics", count(doomed.topics.length)],
          ["Offsets", count(doomed.offsets.length)],
          ["Lag", lagText(doomed)],
        ),
        plan.warnings.map((warning) => notice("warn", prose(warning))),
        notice("warn", "The offsets cannot be restored. A new consumer starts where auto.offset.reset says."),
      ];
      return { id, view, outcome: () => ({ message: `Deleted ${name}.`, href: link("groups") }) };
    },
  });
}
