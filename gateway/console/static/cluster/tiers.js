// Shows the S3 tiers in a table.

import { h } from "../ui/dom.js";
import { badge } from "../ui/feedback.js";
import { bytes, count } from "../ui/format.js";

/** @import { Tier } from "../api/documents.js" */

/** @type {[string, (tier: Tier) => import("../ui/dom.js").Child][]} */
const COLUMNS = [
  ["Tier", (tier) => h("strong", "path", tier.name)],
  ["State", stateBadge],
  ["Location", (tier) => h("span", "path", tier.url)],
  ["Size", (tier) => bytes(tier.bytes)],
  ["Only in S3", (tier) => bytes(tier.moved_bytes)],
  ["Waiting", (tier) => bytes(tier.waiting_bytes)],
];

/** @param {Tier[]} tiers */
export function tierTable(tiers) {
  /** @param {Tier} tier */
  const row = (tier) => h("tr", {}, ...COLUMNS.map(([label, cell]) => h("td", { "data-label": label }, cell(tier))));
  const header = h("tr", {}, ...COLUMNS.map(([label]) => h("th", {}, label)));
  return h(
    "section",
    { class: "card table", tabindex: 0 },
    h("h2", "padded", "S3 tiers"),
    h("table", {}, h("thead", {}, header), h("tbody", {}, ...tiers.map(row))),
  );
}

/** @param {Tier} tier */
function stateBadge({ problems, damaged_chunks, read_only, removing, settled }) {
  if (problems.length > 0) return badge("Failing", "bad");
  if (damaged_chunks > 0) return badge(`${count(damaged_chunks, "chunk")} lost`, "bad");
  if (read_only) return badge("Read-only", "warn");
  if (removing) return badge("Removing", "warn");
  return settled ? badge("Up to date", "good") : badge("Busy");
}
