// Withdraws the claims of outdated reports. A cluster without a quorum stops reporting, and its last report still
// calls its nodes live.

/** @import { Cluster, Status } from "../api/documents.js" */

const REPORT_AGE_MILLIS_MAX = 10_000;

/** @param {Cluster} cluster */
export const hasRecentReport = ({ report_age_millis: age }) => typeof age === "number" && age <= REPORT_AGE_MILLIS_MAX;

/** @template T @param {T} server */
const withoutReport = (server) => ({ ...server, state: "no_report", heartbeat_age_millis: null });

/** The last status, after a newer one could not be read. @param {Status} status @returns {Status} */
export function expireStatus(status) {
  return {
    ...status,
    may_fail: "nothing",
    may_fail_text: "nothing; the state of the servers is unknown",
    names: { ...status.names, leader: null },
    supernodes: status.supernodes.map(withoutReport),
    clusters: status.clusters.map((cluster) => expireReport({ ...cluster, report_age_millis: null })),
    failure_domains: [],
    gateways: [],
    replication: null,
    tiers: [],
    erasure: [],
    space: null,
  };
}

/** @param {Cluster} cluster @returns {Cluster} */
export function expireReport(cluster) {
  if (hasRecentReport(cluster)) return cluster;
  const nodes = cluster.nodes.map(withoutReport);
  return { ...cluster, nodes, leader: null, unreadable_unknown_because: "the cluster does not report" };
}
