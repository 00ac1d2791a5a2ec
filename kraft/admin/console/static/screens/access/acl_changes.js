/** The dialogs that create and delete ACLs. */

/** @import { Preview, Values } from "../../parts/change.js" */
import { apiUrl, Problem, post } from "../../core/api.js";
import { h } from "../../core/dom.js";
import { plural } from "../../core/format.js";
import { session } from "../../core/sources.js";
import { openChange } from "../../parts/change.js";
import { checkbox, field, input, select } from "../../parts/controls.js";
import { notice } from "../../parts/page.js";
import { table } from "../../parts/table.js";
import { ACL_COLUMNS, aclKey, RESOURCE_CHOICES, RESOURCES, resourceParameter } from "./acl_words.js";

const NAME_HINT = "A name, a prefix like sales.*, or * for all.";
const REQUIRED = { required: true };

/** @param {string} principal the field's first value */
export function openAclCreation(principal) {
  /** @type {[string, string][]} */
  const presets = [
    ["producer", "Producer"],
    ["consumer", "Consumer"],
    ["custom", "Custom"],
  ];
  /** @type {[string, string][]} */
  const permissions = [
    ["allow", "Allow"],
    ["deny", "Deny"],
  ];
  openChange({
    title: "Add ACLs",
    verb: "Add",
    fields: (values) => [
      h(
        "div.fields.roomy",
        {},
        field(
          "Principal",
          input("principal", { ...REQUIRED, value: principal }),
          "A user's name, or * for all.",
        ),
        field("Preset", select("preset", presets)),
      ),
      values.preset === "custom" ? customFields(values.type ?? "topic") : presetFields(values.preset),
      h(
        "div.fields.roomy",
        {},
        field("Permission", select("permission", permissions)),
        field("Host", input("host", { placeholder: "Any" }), "An IP address, or a network."),
      ),
    ],
    preview: (values) =>
      previewOf("create", "Added", {
        principal: [values.principal.trim()],
        permission: values.permission,
        host: listOf(values.host),
        ...(values.preset === "custom" ? customChoice(values) : presetChoice(values)),
      }),
  });
}

/** @param {Api.Acl} acl */
export function openAclDeletion(acl) {
  openChange({
    title: "Delete ACL",
    verb: "Delete ACL",
    destructive: true,
    preview: () => previewOf("delete", "Deleted", { acls: [acl] }),
  });
}

function presetFields(preset = "producer") {
  return h(
    "div.fields.roomy",
    { key: "preset" },
    field("Topic", input("topic", REQUIRED), NAME_HINT),
    preset === "consumer" && field("Group", input("group", REQUIRED), NAME_HINT),
    preset === "producer" && field("Transactional id", input("transactional_id"), "Only for transactions."),
  );
}

/** @param {string} type */
function customFields(type) {
  const boxes = [...RESOURCES[type].operations, "all"].map((name) => checkbox(name, { name: `may ${name}` }));
  return [
    h(
      "div.fields.roomy",
      {},
      field("Resource", select("type", RESOURCE_CHOICES)),
      type !== "cluster" && field("Name", input("name", REQUIRED), NAME_HINT),
    ),
    h("fieldset.options", { key: type }, h("legend", {}, "Operations"), boxes),
  ];
}

/** @param {Values} values */
function presetChoice({ preset, topic, group, transactional_id }) {
  return {
    operation: [preset],
    topic: listOf(topic),
    group: listOf(group),
    transactional_id: listOf(transactional_id),
  };
}

/** @param {Values} values */
function customChoice(values) {
  const operation = Object.keys(values).flatMap((key) => (key.startsWith("may ") ? [key.slice(4)] : []));
  if (!operation.length) throw new Problem("No operation is chosen", "Tick at least one operation.");
  return { operation, ...resourceParameter(values.type, values.name) };
}

function listOf(text = "") {
  return text.trim() ? [text.trim()] : [];
}

/** @type {(route: "create" | "delete", done: string, body: object) => Promise<Preview>} */
async function previewOf(route, done, body) {
  /** @type {{ id: string, plan: Api.AclList }} */
  const { id, plan } = await post(apiUrl("acls", route), body);
  const narrowing = route === "create" ? "deny" : "allow";
  const view = () => {
    const own = [session().data?.principal, "User:*"];
    return [
      table(plan.acls, { label: "Changes", prefix: "preview_", key: aclKey, columns: ACL_COLUMNS }),
      plan.acls.some((acl) => acl.permission === narrowing && own.includes(acl.principal)) &&
        notice("warn", "This change may take permissions from your own user."),
    ];
  };
  /** @param {Api.AclList} changed */
  const outcome = ({ acls }) => {
    const existed = plan.acls.length - acls.length;
    return { message: `${done} ${plural(acls.length, "ACL")}${existed ? `; ${existed} existed` : ""}.` };
  };
  return { id, view, outcome };
}
