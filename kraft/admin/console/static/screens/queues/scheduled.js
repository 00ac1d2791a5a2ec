/** A queue's scheduled tasks, and the dialog that cancels a task. */

/** @import { Column } from "../../parts/table.js" */
import { apiUrl, post } from "../../core/api.js";
import { h } from "../../core/dom.js";
import { count, duration, moment, plural, UNKNOWN, visibleName } from "../../core/format.js";
import { param } from "../../core/route.js";
import { scheduledTasks } from "../../core/sources.js";
import { openChange } from "../../parts/change.js";
import { filterBox } from "../../parts/filters.js";
import { actionColumn } from "../../parts/listing.js";
import { badge, empty, facts, muted, notice, panel } from "../../parts/page.js";
import { gapNotice, loaded } from "../../parts/states.js";
import { table } from "../../parts/table.js";

/** @type {Column<Api.ScheduledTask>[]} */
const COLUMNS = [
  { title: "Id", class: "name", value: (row) => row.id, cell: (row) => visibleName(row.id) },
  { title: "Task", class: "name", value: (row) => row.name ?? row.excerpt, cell: nameText },
  { title: "Topic", minor: true, value: (row) => row.topic, cell: topicCell },
  { title: "Due", value: (row) => row.due_ms, cell: dueCell },
];

/** @param {string} queue */
export function scheduledPanel(queue) {
  const search = param("filter").trim();
  const none = search
    ? empty("No scheduled task matches")
    : empty("No scheduled tasks", "A task with an ETA or a countdown waits here until it is due.");
  /** @param {Api.ScheduledTask} task */
  const cancel = (task) => openCancellation(queue, task);
  return panel(
    "Scheduled tasks",
    filterBox("Find by id or task"),
    loaded(scheduledTasks(queue, search), ({ tasks, count: total, gaps }) => [
      gapNotice(gaps),
      table(tasks, {
        label: "Scheduled tasks",
        columns: [...COLUMNS, ...actionColumn((row) => row.id, { Remove: cancel })],
        key: (row) => `${row.topic} ${row.priority} ${row.key}`,
        prefix: "scheduled_",
        sort: "due",
        pageSize: 10,
        empty: !gaps.length && none,
      }),
      total > tasks.length &&
        h(
          "div.toolbar",
          {},
          muted(`These are the earliest ${count(tasks.length)} of ${plural(total, "task")}.`),
        ),
    ]),
  );
}

/** @param {Api.ScheduledTask} task */
function nameText({ name, excerpt }) {
  if (name) return visibleName(name);
  return excerpt ? h("code", {}, excerpt) : UNKNOWN;
}

/** @param {Api.ScheduledTask} task */
function topicCell({ topic, priority }) {
  return h("span.inline", {}, topic, priority !== 0 && badge(`priority ${priority}`));
}

/** @param {Api.ScheduledTask} task */
function dueCell({ due_ms }) {
  const left = due_ms - Date.now();
  return h(
    "span.inline",
    {},
    moment(due_ms),
    left > 0 ? muted(`in ${duration(left)}`) : badge("due", "warn"),
  );
}

/**
 * @param {string} queue
 * @param {Api.ScheduledTask} task
 */
function openCancellation(queue, { id: taskId, topic }) {
  openChange({
    title: "Remove a task from the schedule",
    verb: "Remove the task",
    destructive: true,
    async preview(_, signal) {
      /** @type {{ id: string, plan: Api.TaskCancellation }} */
      const { id, plan } = await post(
        apiUrl("queues", { queue }, "cancel"),
        { ids: [taskId], topic },
        signal,
      );
      const [first] = plan.tasks;
      const view = () => [
        facts([
          ["Id", visibleName(first.id)],
          ["Task", nameText(first)],
          ["Topic", topicCell(first)],
          ["Due", dueCell(first)],
        ]),
        plan.tasks.length > 1 && notice("warn", `All ${count(plan.tasks.length)} tasks with this id go.`),
        notice("warn", "The task will not run, and cannot be restored. Nobody gets a result."),
      ];
      /** @param {Api.TaskCancellation} done */
      const outcome = ({ tasks, notes }) => ({
        message: `${[`Removed ${plural(tasks.length, "task")}`, ...notes].join("; ")}.`,
      });
      return { id, view, outcome };
    },
  });
}
