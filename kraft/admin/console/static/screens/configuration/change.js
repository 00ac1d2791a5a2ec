/** The dialog that changes a setting of the cluster or of one broker. */

import { apiUrl, post } from "../../core/api.js";
import { openChange } from "../../parts/change.js";
import { changesTable } from "../../parts/config_changes.js";
import { checkbox, field, input, select } from "../../parts/controls.js";
import { notice, prose } from "../../parts/page.js";
import { sentence } from "../../parts/states.js";

/**
 * Without a `broker`, the setting is changed for all brokers.
 * @type {(broker?: string, config?: { key: string, value: string | null }) => void}
 */
export function openSettingChange(broker, config) {
  /** @type {[string, string][]} */
  const scopes = [["cluster", "All brokers"]];
  if (broker) scopes.unshift(["broker", `Broker ${broker}`]);
  openChange({
    title: "Change a setting",
    verb: "Apply",
    fields: (values) => [
      broker && field("For", select("type", scopes)),
      field("Setting", input("key", { required: true, value: config?.key, placeholder: "log.retention.ms" })),
      field("Value", input("value", { value: config?.value, disabled: Boolean(values.unset) })),
      checkbox("Remove the value, and use the inherited one", { name: "unset" }),
    ],
    async preview(values) {
      const key = values.key.trim();
      /** @type {{ id: string, plan: Api.ConfigPlan }} */
      const { id, plan } = await post(apiUrl("configs", "alter"), {
        broker: values.type === "broker" ? Number(broker) : undefined,
        ...(values.unset ? { unset: [key] } : { set: { [key]: values.value } }),
      });
      const view = () => [
        changesTable(plan.changes),
        [...plan.warnings, ...plan.notes].map((text) => notice("warn", prose(sentence(text)))),
      ];
      return { id, view, outcome: () => ({ message: `Changed ${key}.` }) };
    },
  });
}
