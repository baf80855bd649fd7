// Shows the effects of losing each site and each cluster.

import { badge } from "../ui/feedback.js";
import { capitalize, count } from "../ui/format.js";
import { statusTable } from "./status-table.js";

/** @import { FailureDomain } from "../api/documents.js" */

/** @param {FailureDomain} domain */
function describeQuorum({ shares_machines, keeps_quorum }) {
  if (shares_machines) return "Shares machines with another cluster";
  return keeps_quorum ? badge("Kept", "good") : badge("Lost", "warn");
}

/** @param {FailureDomain} domain */
function describeSoleContent({ sole_files: files, stores }) {
  if (typeof files !== "number") return "Not counted yet";
  return stores ? `${count(files, "file")}, ${count(stores, "key-value store")}` : count(files, "file");
}

/** @type {import("./status-table.js").Columns<FailureDomain>} */
const COLUMNS = [
  ["Name", ({ kind, name }) => `${capitalize(kind)} ${name}`],
  ["State", ({ silent }) => (silent ? badge("Silent", "bad") : badge("Up", "good"))],
  ["Clusters", ({ clusters }) => clusters.join(", ") || "None"],
  ["Supernode votes", ({ voters }) => String(voters)],
  ["Quorum without it", describeQuorum],
];

/** @param {FailureDomain[]} domains @param {boolean} isAdmin Only administrators receive counts of files. */
export function domainTable(domains, isAdmin) {
  /** @type {typeof COLUMNS} */
  const content = isAdmin ? [["Stored only there", describeSoleContent]] : [];
  return statusTable("Sites and clusters", [...COLUMNS, ...content], domains);
}
