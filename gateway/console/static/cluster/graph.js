// Draws the graph of clusters as an arc diagram: one row for each cluster, and one arc for each link.
// The rows are HTML, so that long names wrap and the text keeps its size on a narrow screen.

import { h, svg } from "../ui/dom.js";
import { badge, gauge } from "../ui/feedback.js";
import { bytes, count } from "../ui/format.js";
import { hasRecentReport } from "./staleness.js";

/** @import { ReadCache, Cluster, ClusterLink, Status } from "../api/documents.js" */
/** @typedef {{cluster: Cluster, neighbours: string[]}} Row */

/** @param {Status} status */
export function clusterGraph({ clusters, overlay: { links, caches } }) {
  if (clusters.length < 2) return null;
  const rows = orderRows(clusters, links);
  const hasLinks = links.length > 0;
  const cacheOf = new Map(caches.map((cache) => [cache.cluster, cache]));
  const tiles = rows.map((row) => clusterTile(row, hasLinks, cacheOf.get(row.cluster.name)));
  const explanation = hasLinks
    ? ["Linked clusters are neighbours. A cluster searches along the links for the nearest copy of a file."]
    : ["All clusters are neighbours. An administrator links two with ", h("code", {}, "dbfs cluster link A B"), "."];
  return h(
    "section",
    "card padded stack",
    h("div", "row wrap", h("h2", "grow", "Cluster graph"), badge(count(links.length, "link"))),
    h("p", "muted", ...explanation),
    h("div", "graph", hasLinks && drawLinks(rows), h("ul", {}, ...tiles)),
  );
}

/**
 * Orders the clusters depth first, which keeps most arcs short. Clusters with few links go first, so that a chain
 * starts at one of its ends. Clusters without links go last.
 * @param {Cluster[]} clusters @param {ClusterLink[]} links
 */
function orderRows(clusters, links) {
  const rows = clusters.map((cluster) => ({
    cluster,
    neighbours: links.flatMap(({ first, second }) =>
      first === cluster.name ? [second] : second === cluster.name ? [first] : [],
    ),
  }));
  /** @param {Row} row */
  const rank = (row) => row.neighbours.length || clusters.length;
  rows.sort((a, b) => rank(a) - rank(b) || a.cluster.name.localeCompare(b.cluster.name, "en", { numeric: true }));
  /** @type {Set<Row>} */
  const ordered = new Set();
  /** @param {Row} row */
  function visit(row) {
    if (ordered.has(row)) return;
    ordered.add(row);
    rows.filter((other) => row.neighbours.includes(other.cluster.name)).forEach(visit);
  }
  rows.forEach(visit);
  return [...ordered];
}

/** Relies on rows of equal height. Longer arcs are wider, so that nested arcs stay apart. @param {Row[]} rows */
function drawLinks(rows) {
  const spans = rows.flatMap(({ neighbours }, from) =>
    rows.flatMap(({ cluster }, to) => (from < to && neighbours.includes(cluster.name) ? [{ from, to }] : [])),
  );
  const lengths = [...new Set(spans.map(({ from, to }) => to - from))].sort((a, b) => a - b);
  const arcs = spans.map(({ from, to }) => {
    const width = 0.15 + (0.85 * (lengths.indexOf(to - from) + 1)) / Math.max(lengths.length, 3);
    return svg("path", { d: `M1 ${from + 0.5}A${width} ${(to - from) / 2} 0 0 0 1 ${to + 0.5}` });
  });
  const dots = rows.map(({ cluster }, index) =>
    svg("circle", {
      class: reachabilityTone(cluster),
      cx: "100%",
      cy: `${(100 * (index + 0.5)) / rows.length}%`,
      r: 5,
    }),
  );
  // Only the inner element is stretched to the height of the rows, so the dots stay round.
  const stretched = svg("svg", { viewBox: `0 0 1 ${rows.length}`, preserveAspectRatio: "none" }, ...arcs);
  return svg("svg", { "aria-hidden": "true" }, stretched, ...dots);
}

/** @param {Cluster} cluster */
const reachabilityTone = (cluster) => (hasRecentReport(cluster) ? "good" : "bad");

/** @param {Row} row @param {boolean} hasLinks @param {ReadCache} [cache] */
function clusterTile({ cluster, neighbours }, hasLinks, cache) {
  return h(
    "li",
    reachabilityTone(cluster),
    h(
      "div",
      "row wrap",
      h("strong", {}, cluster.name),
      badge(hasRecentReport(cluster) ? "Reachable" : "Unreachable", reachabilityTone(cluster)),
      hasLinks && neighbours.length === 0 && badge("No links", "warn"),
    ),
    cache && hasRecentReport(cluster) && cacheGauge(cache),
    hasLinks && h("span", "visually-hidden", `Neighbours: ${neighbours.join(", ") || "none"}`),
  );
}

/** @param {ReadCache} cache */
function cacheGauge({ used_bytes: used, capacity_bytes: capacity }) {
  return capacity > 0 && gauge(`Cache ${bytes(used)} of ${bytes(capacity)}`, used / capacity);
}
