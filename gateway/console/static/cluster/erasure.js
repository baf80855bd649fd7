// Shows the progress of erasure coding in a table.

import { h } from "../ui/dom.js";
import { badge } from "../ui/feedback.js";
import { bytes, count } from "../ui/format.js";
import { statusTable } from "./status-table.js";

/** @import { ErasureStatus } from "../api/documents.js" */

/** @type {import("./status-table.js").Columns<ErasureStatus>} */
const COLUMNS = [
  ["Cluster", (cluster) => h("strong", "path", cluster.name)],
  ["State", stateBadge],
  ["Coded", (cluster) => bytes(cluster.coded_bytes)],
  ["Saved", (cluster) => bytes(cluster.saved_bytes)],
  ["Waiting", (cluster) => bytes(cluster.waiting_bytes)],
  ["Reverting", (cluster) => bytes(cluster.reverting_bytes)],
  ["May fail", describeTolerance],
];

/** @param {ErasureStatus[]} clusters */
export const erasureTable = (clusters) => statusTable("Erasure coding", COLUMNS, clusters);

/** @param {ErasureStatus} cluster */
function stateBadge({ busy, held_because }) {
  if (held_because) return badge("On hold", "warn");
  return busy ? badge("Busy") : badge("Up to date", "good");
}

/** @param {ErasureStatus} cluster */
function describeTolerance({ tolerance }) {
  if (!tolerance) return "–";
  return [count(tolerance.nodes, "node"), count(tolerance.hosts, "host"), count(tolerance.zones, "zone")].join(", ");
}
