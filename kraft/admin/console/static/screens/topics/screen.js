/** The topics screen: the list of all topics, or one topic with its tabs. */

/** @import { NamedTab } from "../../parts/filters.js" */
import { h } from "../../core/dom.js";
import { link, param } from "../../core/route.js";
import { session, topicList } from "../../core/sources.js";
import { isWritable } from "../../parts/change.js";
import { button } from "../../parts/controls.js";
import { tabbed } from "../../parts/filters.js";
import { icon } from "../../parts/icons.js";
import { heading } from "../../parts/page.js";
import { sampleAge } from "../../parts/states.js";
import { allKeys } from "../configuration/all_keys.js";
import { messagesTab } from "../messages/tab.js";
import { newSchemaButton, topicSchemas } from "../schemas/screen.js";
import { openCreation } from "./changes.js";
import { topicTable } from "./list.js";
import { overviewTab } from "./overview.js";

export function topicsScreen() {
  if (param("topic")) return topicView(param("topic"));
  const create = isWritable() && button([icon("add"), "Create topic"], openCreation, { class: "primary" });
  return [heading("Topics", { actions: [sampleAge(topicList()), create] }), topicTable()];
}

/** @param {string} topic */
function topicView(topic) {
  /** @type {NamedTab[]} */
  const tabs = [
    { name: "", title: "Overview", view: () => overviewTab(topic) },
    { name: "messages", title: "Messages", view: () => messagesTab(topic) },
    { name: "configs", title: "Configs", view: () => ({ content: allKeys("topic", topic) }) },
  ];
  if (session().data?.has_registry || param("tab") === "schemas")
    tabs.push({
      name: "schemas",
      title: "Schemas",
      view: () => ({ actions: newSchemaButton(topic), content: topicSchemas(topic) }),
    });
  const { links, badges, actions, content } = tabbed(tabs, "topics", { topic });
  const parent = h("a", { href: link("topics") }, "Topics");
  return [heading(topic, { parent, beside: [links, badges], actions }), content];
}
