// A cluster without a quorum stops reporting, and its last report still calls its nodes live.

/** @import { Cluster } from "../api/documents.js" */

const REPORT_AGE_MILLIS_MAX = 10_000;

/** @param {Cluster} cluster */
export const hasRecentReport = ({ report_age_millis: age }) => age !== null && age <= REPORT_AGE_MILLIS_MAX;

/** Withdraws the claims of an outdated report. @param {Cluster} cluster @returns {Cluster} */
export function expireReport(cluster) {
  if (hasRecentReport(cluster)) return cluster;
  const nodes = cluster.nodes.map((node) => ({ ...node, state: "no_report", heartbeat_age_millis: null }));
  return { ...cluster, nodes, leader: null, unreadable_unknown_because: "the cluster does not report" };
}
