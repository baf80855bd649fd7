// Shows repair within a cluster, and replication between clusters.

import { h } from "../ui/dom.js";
import { badge } from "../ui/feedback.js";
import { bytes, count, duration } from "../ui/format.js";

/** @param {import("../api/documents.js").Cluster} cluster */
export function repairProgress({ chunks, under_replicated_chunks: behind, unreadable_unknown_because, repair }) {
  if (unreadable_unknown_because) return h("small", {}, `Repair state unknown: ${unreadable_unknown_because}`);
  if (behind === 0 && repair.unreadable_chunks === 0)
    return h("small", {}, `${count(chunks, "chunk")} · nothing to repair`);
  const remaining = `${bytes(repair.left_bytes)} left at ${bytes(repair.bytes_per_second)}/s`;
  return h(
    "div",
    "stack tight",
    h("p", {}, `Repair: ${behind.toLocaleString()} of ${count(chunks, "chunk")} with too few replicas · ${remaining}`),
    h("progress", { class: "warn", max: chunks, value: chunks - behind, "aria-label": "Chunks with all replicas" }),
    repair.held_because && h("small", {}, `Suspended: ${repair.held_because}`),
    repair.needs_nodes && h("small", {}, "Repair needs more nodes."),
    repair.unreadable_chunks > 0 && h("p", "notice bad", `${count(repair.unreadable_chunks, "chunk")} cannot be read.`),
  );
}

/** @param {import("../api/documents.js").Replication} replication */
export function replicationProgress(replication) {
  const { replicated_buckets, files_behind, files_lost, bytes_behind, bytes_per_second, eta_millis } = replication;
  const eta = eta_millis ? `, about ${duration(eta_millis)}` : "";
  const routes = replication.routes.map(({ source, target, files, problem }) =>
    h("p", {}, `${source} → ${target ?? "no other cluster"}: ${count(files, "file")} `, h("small", {}, problem)),
  );
  const idle = replication.scanning ? badge("Scanning") : replicated_buckets > 0 && badge("Up to date", "good");
  const state = files_behind > 0 ? badge(`${count(files_behind, "file")} behind`, "warn") : idle;
  return h(
    "section",
    "card padded stack tight",
    h("div", "row", h("h2", "grow", "Replication between clusters"), state),
    h("p", "muted", `${count(replicated_buckets, "bucket")} stored in more than one cluster.`),
    files_behind > 0 && h("p", {}, `${bytes(bytes_behind)} left at ${bytes(bytes_per_second)}/s${eta}`),
    ...routes,
    files_lost > 0 && h("p", "notice bad", `${count(files_lost, "file")} lost with retired clusters.`),
  );
}
