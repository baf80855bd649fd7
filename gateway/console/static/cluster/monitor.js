// Polls the installation's status, and shows its health.

import { get } from "../api/http.js";
import { fill, h } from "../ui/dom.js";
import { badge } from "../ui/feedback.js";
import { capitalize } from "../ui/format.js";
import { expireReport } from "./staleness.js";

/** @import { Status } from "../api/documents.js" */

const TIMEOUT_MILLIS = 20_000;
const INDICATOR_POLL_MILLIS = 15_000;
export const TONES = /** @type {const} */ ({ healthy: "good", degraded: "warn", unavailable: "bad" });

const indicator = h("span");

/** @param {Status["health"]} health */
export const healthBadge = (health) => badge(capitalize(health), TONES[health]);

/** Also updates the health indicator, so that it agrees with the page. @returns {Promise<Status>} */
export async function fetchStatus() {
  /** @type {Status["health"]} */
  let health = "unavailable";
  try {
    /** @type {Status} */
    const status = await get("status", {}, AbortSignal.timeout(TIMEOUT_MILLIS));
    health = status.health;
    return { ...status, clusters: status.clusters.map(expireReport) };
  } finally {
    // Screen readers announce every change.
    if (indicator.textContent !== capitalize(health)) fill(indicator, healthBadge(health));
  }
}

/** A link to the Cluster page that shows the health. */
export function healthIndicator() {
  async function poll() {
    if (!document.hidden) await fetchStatus().catch(() => {});
    setTimeout(poll, INDICATOR_POLL_MILLIS);
  }
  poll();
  const link = h("a", { href: "#/cluster" }, h("span", "visually-hidden", "Cluster health: "), indicator);
  return h("span", { class: "health", role: "status" }, link);
}
