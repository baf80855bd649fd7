// Draws the installation's status, and keeps it current.

import { Problem } from "../api/http.js";
import { findHome } from "../files/buckets.js";
import { describeLimit, followRoom } from "../files/room.js";
import { fill, h, patch } from "../ui/dom.js";
import { loading } from "../ui/feedback.js";
import { bytes, capitalize, describe } from "../ui/format.js";
import { heading } from "../ui/heading.js";
import { domainTable } from "./domains.js";
import { erasureTable } from "./erasure.js";
import { clusterGraph } from "./graph.js";
import { largestTrashTable } from "./largest-trash.js";
import { serverMap } from "./map.js";
import { fetchStatus, healthBadge, TONES } from "./monitor.js";
import { openNode } from "./node.js";
import { replicationProgress } from "./progress.js";
import { spaceChart } from "./space.js";
import { expireStatus } from "./staleness.js";
import { Throughput } from "./throughput.js";
import { tierTable } from "./tiers.js";

/** @import { Status } from "../api/documents.js" */
/** @import { UploadQueue } from "../uploads/queue.js" */
/** @typedef {{label: string, value: string, note?: string}} Figure */

const POLL_MILLIS = 2000;

/**
 * @param {{isAdmin: boolean, signal: AbortSignal, user?: string, queue?: UploadQueue}} context No user in an outage.
 * @param {(status: Status) => void} [onStatus]
 */
export function clusterPage({ isAdmin, signal, user, queue }, onStatus) {
  const health = h("div", { role: "status" });
  const body = h("div", "stack", loading());
  const throughput = new Throughput();
  /** @type {Status | undefined} */
  let status;
  /** @type {((status: Status) => void) | undefined} */
  let updateDialog;
  const homeRoom = !isAdmin && user && queue ? followHomeRoom(user, queue, signal) : undefined;

  /** @param {Status["findings"]} findings @param {Status["health"]} verdict */
  function draw(findings, verdict) {
    // Screen readers announce every change.
    if (health.textContent !== capitalize(verdict)) fill(health, healthBadge(verdict));
    const details = status && [
      h("p", "card padded", h("strong", {}, "May fail: "), ...withCode(status.may_fail_text)),
      figures(status, isAdmin, isAdmin ? diskRoom(status) : homeRoom?.()),
      status.clusters.length > 1 && status.failure_domains.length > 0 && domainTable(status.failure_domains, isAdmin),
      ...serverMap(status, isAdmin),
      clusterGraph(status),
      status.space && spaceChart(status.space, isAdmin),
      largestTrashTable(status.space?.largest_trash),
      status.tiers.length > 0 && tierTable(status.tiers),
      status.erasure.length > 0 && erasureTable(status.erasure),
      isAdmin && throughput.charts(),
      status.replication && replicationProgress(status.replication),
    ];
    const list =
      findings.length > 0 && h("ul", `notice findings stack tight ${TONES[verdict]}`, ...findings.map(finding));
    patch(body, h("div", "stack", list, ...(details ?? [])));
    if (status) updateDialog?.(status);
  }
  async function poll() {
    if (signal.aborted) return;
    try {
      status = await fetchStatus();
      throughput.record(status, performance.now());
      draw(status.findings, status.health);
      onStatus?.(status);
    } catch (error) {
      status &&= expireStatus(status);
      draw([explainFailure(error)], "unavailable");
    }
    setTimeout(poll, POLL_MILLIS);
  }
  // `patch` keeps no listeners, so the page handles the clicks of all tiles.
  body.addEventListener("click", ({ target }) => {
    const { group, node } = (target instanceof Element && target.closest("button")?.dataset) || {};
    if (status && group) updateDialog = openNode(group, Number(node), status, isAdmin);
  });
  poll();
  return [heading("Cluster", "The live state of every server.", health), body];
}

/** @param {Status["findings"][number]} finding */
function finding({ text, fix }) {
  return h("li", {}, h("strong", {}, ...withCode(capitalize(text))), h("p", {}, ...withCode(capitalize(fix))));
}

/** Marks up the commands between backticks. @param {string} text */
function withCode(text) {
  return text.split("`").map((part, index) => (index % 2 ? h("code", {}, part) : part));
}

/** @param {unknown} error @returns {Status["findings"][number]} */
function explainFailure(error) {
  const rest = "This page keeps trying, and its figures are out of date.";
  const isAnswer = error instanceof Problem && error.code !== "";
  if (isAnswer && error.status !== 503) return { health: "unavailable", text: describe(error), fix: rest };
  if (!isAnswer && error instanceof Problem)
    return { health: "unavailable", text: "The gateway does not answer", fix: `Check it and your connection. ${rest}` };
  const cause = isAnswer ? ` ${describe(error)}` : "";
  const fix = `Start a majority of the supernodes, and check that the gateway reaches them.${cause} ${rest}`;
  return { health: "unavailable", text: "No supernode answers the gateway", fix };
}

/** @param {Status} status @returns {Figure} */
const diskRoom = ({ space }) => ({ label: "Room on the disks", value: space ? bytes(space.room_bytes) : "Unknown" });

/**
 * Returns a function that gives the room in the user's own bucket. No figure holds for all of their folders.
 * @param {string} user @param {UploadQueue} queue @param {AbortSignal} signal
 */
function followHomeRoom(user, queue, signal) {
  /** @type {Figure | undefined} */
  let figure;
  /** @param {string} path */
  const follow = (path) =>
    followRoom({ path, queue, signal }, (room) => {
      const limit = room?.bytes ?? undefined;
      figure = limit && {
        label: `Room in ${path}`,
        value: bytes(limit.room),
        note: `${capitalize(describeLimit(limit, user))}. Each folder shows its own room.`,
      };
    });
  findHome(user).then((home) => home && follow(home));
  return () => figure;
}

/** @param {Status} status @param {boolean} isAdmin @param {Figure} [room] */
function figures(status, isAdmin, room) {
  /** @param {string} label @param {string} value @param {string} [note] */
  const figure = (label, value, note) =>
    h("div", "card padded", h("small", {}, label), h("strong", {}, value), note && h("p", "muted", note));
  const nodes = status.clusters.flatMap((cluster) => cluster.nodes);
  return h(
    "div",
    "figures",
    figure(isAdmin ? "Files" : "Your files", status.files.toLocaleString()),
    figure("Stored", bytes(status.logical_bytes)),
    room && figure(room.label, room.value, room.note),
    figure("Live nodes", `${nodes.filter((node) => node.state === "live").length} of ${nodes.length}`),
  );
}
