// Shows what holds the space, as one bar with a legend.

import { h, svg } from "../ui/dom.js";
import { bytes } from "../ui/format.js";

/** @import { SpaceStatus } from "../api/documents.js" */

/** @param {SpaceStatus} space @param {boolean} isAdmin */
export function spaceChart(space, isAdmin) {
  const parts = [
    { name: "Files", tone: "files", size: space.file_bytes },
    { name: "Earlier versions", tone: "versions", size: space.history_bytes },
    { name: "Trash", tone: "trash", size: space.trash_bytes },
    { name: "Snapshots", tone: "snapshots", size: space.snapshot_bytes },
    { name: "Unfinished uploads", tone: "uploads", size: space.part_bytes },
    { name: "Redundancy", tone: "redundancy", size: space.redundancy_bytes },
    { name: "Being reclaimed", tone: "reclaiming", size: space.reclaiming_bytes },
    { name: "Metadata", tone: "metadata", size: space.metadata_bytes },
  ].filter(({ size }) => size > 0);
  const total = space.used_bytes + space.saved_bytes;
  let start = 0;
  const segments = parts.map(({ tone, size }) => {
    const width = (100 * size) / total;
    start += width;
    return svg("rect", { class: tone, x: start - width, width, height: 1 });
  });
  const legend = parts.map(({ name, tone, size }) => h("li", tone, `${name} `, h("strong", {}, bytes(size))));
  const { limit, saved_bytes: saved } = space;
  return h(
    "section",
    "card padded stack tight space",
    h("h2", {}, `${isAdmin ? "Space" : "Your space"}: ${bytes(space.used_bytes)} used`),
    total > 0 && svg("svg", { viewBox: "0 0 100 1", preserveAspectRatio: "none", "aria-hidden": "true" }, ...segments),
    total > 0 && h("ul", {}, ...legend),
    saved > 0 && h("p", "muted", `Holes, shared content, small files and tiers save ${bytes(saved)} of these parts.`),
    limit &&
      h(
        "p",
        "muted",
        "The room on the disks is limited by ",
        h("code", {}, limit.path),
        ` on ${limit.node}, with ${bytes(limit.free_bytes)} free.`,
      ),
  );
}
