/** The API's resources with their types and refresh intervals. */

/** @import { Resource } from "./resource.js" */
import { apiUrl } from "./api.js";
import { resource } from "./resource.js";
import { queryString } from "./route.js";

const OFTEN_MS = 5000;
const SOMETIMES_MS = 15_000;
const SELDOM_MS = 60_000;
/** For requests that examine every topic. */
const RARELY_MS = 600_000;

/** @type {() => Resource<Api.ConsoleSession>} */
export const session = () => resource(apiUrl("session"), SELDOM_MS);

/** @type {() => Resource<Api.ClusterPage>} */
export const clusterView = () => resource(apiUrl("cluster"), OFTEN_MS);

/** @type {() => Resource<Api.DoctorReport>} */
export const doctorReport = () => resource(apiUrl("doctor"), RARELY_MS);

/** @type {(broker: string) => Resource<Api.BrokerPage>} */
export const brokerPage = (broker) => resource(apiUrl("brokers", { broker }), SOMETIMES_MS);

/** @type {() => Resource<Api.MoveList>} */
export const moveList = () => resource(apiUrl("moves"), OFTEN_MS);

/** @type {(only_open: boolean) => Resource<Api.TransactionsPage>} */
export const transactionList = (only_open) =>
  resource(apiUrl("transactions") + queryString({ only_open }), SOMETIMES_MS);

/** @type {(older_than_ms: number) => Resource<Api.PartitionTransactions>} */
export const hangingTransactions = (older_than_ms) =>
  resource(apiUrl("transactions", "hanging") + queryString({ older_than_ms }), RARELY_MS);

/** @type {(topic?: string) => Resource<Api.SubjectList>} */
export const subjectList = (topic) => resource(apiUrl("subjects") + queryString({ topic }), RARELY_MS);

/** @type {(subject: string, version?: string) => Resource<Api.SubjectDetail>} */
export const subjectPage = (subject, version) =>
  resource(apiUrl("subjects", { subject, ...(version && { version }) }), SELDOM_MS);

/** @type {(subject: string, version: string, since: string) => Resource<Api.VersionDifference>} */
export const versionDifference = (subject, version, since) =>
  resource(apiUrl("subjects", { subject, version, since }, "difference"), RARELY_MS);

/** @type {() => Resource<Api.AutopilotStatus>} */
export const autopilotStatus = () => resource(apiUrl("autopilot"), OFTEN_MS);

/** @type {() => Resource<Api.TopicsPage>} */
export const topicList = () => resource(apiUrl("topics"), OFTEN_MS);

/** @type {(topic: string) => Resource<Api.TopicPage>} */
export const topicPage = (topic) => resource(apiUrl("topics", { topic }), OFTEN_MS);

/** @type {() => Resource<Api.GroupsPage>} */
export const groupList = () => resource(apiUrl("groups"), OFTEN_MS);

/** @type {(group: string) => Resource<Api.GroupPage>} */
export const groupPage = (group) => resource(apiUrl("groups", { group }), OFTEN_MS);

/** @type {() => Resource<Api.QueuesPage>} */
export const queueList = () => resource(apiUrl("queues"), OFTEN_MS);

/** @type {(queue: string) => Resource<Api.QueuePage>} */
export const queuePage = (queue) => resource(apiUrl("queues", { queue }), OFTEN_MS);

/** @type {(queue: string) => Resource<Api.DepthList>} */
export const queueDepth = (queue) => resource(apiUrl("queues", { queue }, "depth"), OFTEN_MS);

/** @type {(queue: string, search: string) => Resource<Api.ScheduledTasks>} */
export const scheduledTasks = (queue, search) =>
  resource(apiUrl("queues", { queue }, "scheduled") + queryString({ search }).replace("?", "&"), OFTEN_MS);

/** @type {() => Resource<Api.IcebergTables>} */
export const icebergTables = () => resource(apiUrl("iceberg"), OFTEN_MS);

/** @type {() => Resource<Api.BackupsPage>} */
export const backupsPage = () => resource(apiUrl("backups"), OFTEN_MS);

/** @type {() => Resource<Api.PointList>} */
export const restorePoints = () => resource(apiUrl("backups", "points"), SELDOM_MS);

/** @type {() => Resource<Api.MirrorList>} */
export const mirrorList = () => resource(apiUrl("mirrors"), OFTEN_MS);

/** @type {(mirror: string) => Resource<Api.MirrorStatus>} */
export const mirrorPage = (mirror) => resource(apiUrl("mirrors", { mirror }), OFTEN_MS);

/** @type {(type: Api.ConfigScope) => Resource<Api.ConfigComparison>} */
export const configComparison = (type) => resource(apiUrl("configs") + queryString({ type }), RARELY_MS);

/** @type {(type: Api.ConfigScope, name: string) => Resource<Api.ResourceConfigs>} */
export const configsOf = (type, name) => resource(apiUrl("configs", type, { name }), SELDOM_MS);

/** @type {() => Resource<Api.LoginMethods>} */
export const loginMethods = () => resource(apiUrl("login"));

/** @type {() => Resource<Api.UserCredentials>} */
export const userList = () => resource(apiUrl("users"), SELDOM_MS);

/** @type {() => Resource<Api.AclList>} */
export const aclList = () => resource(apiUrl("acls"), SELDOM_MS);

/** @type {(question: import("./route.js").Params) => Resource<Api.Explanation>} */
export const explanation = (question) =>
  resource(apiUrl("acls", "explain") + queryString(question), SELDOM_MS);

/** @type {() => Resource<Api.QuotasPage>} */
export const quotaList = () => resource(apiUrl("quotas"), SELDOM_MS);
