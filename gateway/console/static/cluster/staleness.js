// A cluster without a quorum stops reporting, and its last report still calls its nodes live.

/** @import { Cluster } from "../api/documents.js" */

const REPORT_AGE_MILLIS_MAX = 10_000;

/** Withdraws the claims of an outdated report. @param {Cluster} cluster @returns {Cluster} */
export function expireReport(cluster) {
  const age = cluster.report_age_millis;
  if (age !== null && age <= REPORT_AGE_MILLIS_MAX) return cluster;
  const nodes = cluster.nodes.map((node) => ({ ...node, state: "no_report", heartbeat_age_millis: null }));
  return { ...cluster, nodes, leader: null, unreadable_unknown_because: "the cluster does not report" };
}
