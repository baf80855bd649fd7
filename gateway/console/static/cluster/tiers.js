// Shows the S3 tiers in a table.

import { h } from "../ui/dom.js";
import { badge } from "../ui/feedback.js";
import { bytes, count } from "../ui/format.js";
import { statusTable } from "./status-table.js";

/** @import { Tier } from "../api/documents.js" */

/** @type {import("./status-table.js").Columns<Tier>} */
const COLUMNS = [
  ["Tier", (tier) => h("strong", "path", tier.name)],
  ["State", stateBadge],
  ["Location", (tier) => h("span", "path", tier.url)],
  ["Size", (tier) => bytes(tier.bytes)],
  ["Only in S3", (tier) => bytes(tier.moved_bytes)],
  ["Waiting", (tier) => bytes(tier.waiting_bytes)],
];

/** @param {Tier[]} tiers */
export const tierTable = (tiers) => statusTable("S3 tiers", COLUMNS, tiers);

/** @param {Tier} tier */
function stateBadge({ problems, damaged_chunks, read_only, removing, settled }) {
  if (problems.length > 0) return badge("Failing", "bad");
  if (damaged_chunks > 0) return badge(`${count(damaged_chunks, "chunk")} lost`, "bad");
  if (read_only) return badge("Read-only", "warn");
  if (removing) return badge("Removing", "warn");
  return settled ? badge("Up to date", "good") : badge("Busy");
}
