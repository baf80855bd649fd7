// Polls the installation's status and draws it.

import { get } from "../api/http.js";
import { fill, h, patch } from "../ui/dom.js";
import { badge, loading } from "../ui/feedback.js";
import { bytes, capitalize, describe } from "../ui/format.js";
import { heading } from "../ui/heading.js";
import { clusterGraph } from "./graph.js";
import { serverMap } from "./map.js";
import { replicationProgress } from "./progress.js";
import { expireReport } from "./staleness.js";
import { Throughput } from "./throughput.js";
import { tierTable } from "./tiers.js";

/** @import { Status } from "../api/documents.js" */

const POLL_MILLIS = 2000;
const TIMEOUT_MILLIS = 20_000;
const TONES = /** @type {const} */ ({ healthy: "good", degraded: "warn", unavailable: "bad" });

/** @param {import("../router.js").Context} context */
export function clusterPage({ isAdmin, signal }) {
  const health = h("div", { role: "status" });
  const failure = h("p", { class: "notice bad", hidden: true });
  const body = h("div", "stack", loading());
  const throughput = new Throughput();
  /** Screen readers announce every change. @param {HTMLElement} next */
  const showHealth = (next) => next.textContent === health.textContent || fill(health, next);

  async function poll() {
    if (signal.aborted) return;
    try {
      /** @type {Status} */
      const status = await get("status", {}, AbortSignal.timeout(TIMEOUT_MILLIS));
      status.clusters = status.clusters.map(expireReport);
      throughput.record(status, performance.now());
      showHealth(badge(capitalize(status.health), TONES[status.health]));
      const problems = status.problems.map((problem) => h("li", {}, capitalize(problem)));
      const next = h(
        "div",
        "stack",
        problems.length > 0 && h("ul", `notice ${TONES[status.health]}`, ...problems),
        figures(status, isAdmin),
        ...serverMap(status, isAdmin),
        clusterGraph(status),
        status.tiers.length > 0 && tierTable(status.tiers),
        isAdmin && throughput.charts(),
        status.replication && replicationProgress(status.replication),
      );
      patch(body, next);
      failure.hidden = true;
    } catch (error) {
      showHealth(badge("Unknown", "bad"));
      fill(failure, `${describe(error)} This page is out of date, and keeps trying.`);
      failure.hidden = false;
    }
    body.classList.toggle("stale", !failure.hidden);
    setTimeout(poll, POLL_MILLIS);
  }
  poll();
  return [heading("Cluster", "The live state of every server.", health), failure, body];
}

/** @param {Status} status @param {boolean} isAdmin */
function figures(status, isAdmin) {
  /** @param {string} label @param {string} value */
  const figure = (label, value) => h("div", "card padded", h("small", {}, label), h("strong", {}, value));
  const nodes = status.clusters.flatMap((cluster) => cluster.nodes);
  const free = status.clusters.reduce((sum, cluster) => sum + cluster.load.free_bytes, 0);
  return h(
    "div",
    "figures",
    figure(isAdmin ? "Files" : "Your files", status.files.toLocaleString()),
    figure("Stored", bytes(status.logical_bytes)),
    isAdmin && figure("Free on disks", bytes(free)),
    figure("Live nodes", `${nodes.filter((node) => node.state === "live").length} of ${nodes.length}`),
  );
}
