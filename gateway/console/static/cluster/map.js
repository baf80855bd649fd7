// Draws every server as a tile in its group. The state is shown as a word as well as a colour.

import { h } from "../ui/dom.js";
import { badge, gauge } from "../ui/feedback.js";
import { bytes, capitalize, count, duration } from "../ui/format.js";
import { repairProgress } from "./progress.js";

/** @import { Cluster, Gateway, Status, StorageNode } from "../api/documents.js" */
/** @import { Child } from "../ui/dom.js" */

/** @param {string} state */
export function toneOf(state) {
  if (["live", "up_to_date"].includes(state)) return "good";
  return ["suspect", "dead", "silent", "no_report"].includes(state) ? "bad" : "warn";
}

const SUPERNODES = "supernodes";

/** The Raft groups, under the names that the API gives them. @param {Status} status */
export const nodeGroups = ({ names, supernodes, clusters }) => [
  { ...names, name: SUPERNODES, nodes: supernodes },
  ...clusters,
];

/** @param {Status} status @param {boolean} showLoad Only administrators receive load figures. */
export function serverMap({ names, supernodes, clusters, gateways, failure_domains: domains }, showLoad) {
  /** @param {StorageNode} node */
  const siteOf = (node) => domains.find((it) => it.kind === "site" && it.supernodes.includes(node.name))?.name;
  const bySite = [...clusters].sort((one, other) => one.site.localeCompare(other.site));
  return [
    group(
      "Supernodes",
      election(names),
      supernodes.map((node) => supernodeTile(node, names.leader, siteOf(node))),
    ),
    ...bySite.map((cluster) => clusterGroup(cluster, showLoad)),
    group(
      "Gateways",
      null,
      gateways.map((gateway) => gatewayTile(gateway, showLoad)),
    ),
  ];
}

/** @param {string} title @param {Child} detail @param {Child[]} tiles @param {Child[]} footer */
function group(title, detail, tiles, ...footer) {
  const servers = tiles.length ? h("ul", "servers", ...tiles) : h("p", "muted", "None has reported.");
  return h("section", "card padded stack", h("div", "row wrap", h("h2", "grow", title), detail), servers, ...footer);
}

/** @param {Cluster | Status["names"]} raft */
const election = ({ leader, term }) => (leader ? badge(`Term ${term}`) : badge("No known leader", "bad"));

/** @param {Cluster} cluster @param {boolean} showLoad */
function clusterGroup(cluster, showLoad) {
  const tiles = cluster.nodes.map((node) => nodeTile(node, cluster, showLoad));
  const refusal = cluster.refuses_because && h("p", "notice warn", `Accepts no files: ${cluster.refuses_because}`);
  const title = cluster.site ? `Cluster ${cluster.name} in site ${cluster.site}` : `Cluster ${cluster.name}`;
  return group(title, election(cluster), tiles, refusal, showLoad && repairProgress(cluster));
}

/**
 * @param {{name: Child, state: string, leads?: boolean, address: string, age?: number | null}} server
 * @param {Child[]} details
 */
function tile({ name, state, leads, address, age }, ...details) {
  const tone = toneOf(state);
  const title = h("div", "row wrap grow", h("h3", {}, name), leads && badge("Leader", "accent"));
  const heartbeat = typeof age === "number" ? `heartbeat ${duration(age)} ago` : "no heartbeat";
  return h(
    "li",
    `server stack tight ${tone}`,
    h("div", "row", h("span", "dot"), title, badge(capitalize(state.replaceAll("_", " ")), tone)),
    h("p", {}, h("small", {}, `${address} · ${heartbeat}`)),
    ...details,
  );
}

/** @param {Record<string, number>} permilles */
function gauges(permilles) {
  const each = Object.entries(permilles).map(([name, value]) =>
    gauge(`${name} ${Math.round(value / 10)} %`, value / 1000),
  );
  return h("div", "gauges", ...each);
}

/** The button that opens the details. A node has no name until its cluster reports. @param {string} group @param {StorageNode} node */
const nodeButton = (group, { name, node }) =>
  h("button", { "data-group": group, "data-node": node, "aria-haspopup": "dialog" }, name || `Node ${node}`);

/** @param {StorageNode} node @param {string | null | undefined} leader @param {string | undefined} site */
function supernodeTile(node, leader, site) {
  const state = ["draining", "drained", "no_report"].includes(node.state) ? node.state : node.replication;
  const name = nodeButton(SUPERNODES, node);
  return tile(
    { name, state, leads: node.name === leader, address: node.control, age: node.heartbeat_age_millis },
    site && h("small", {}, `Site ${site}`),
  );
}

/** @param {StorageNode} node @param {Cluster} cluster @param {boolean} showLoad */
function nodeTile(node, cluster, showLoad) {
  const { name, state, control, heartbeat_age_millis: age, load, disks, copies } = node;
  const disk = load.capacity_bytes && 1000 * (1 - load.free_bytes / load.capacity_bytes);
  return tile(
    { name: nodeButton(cluster.name, node), state, leads: name === cluster.leader, address: control, age },
    showLoad && toneOf(state) !== "bad" && gauges({ CPU: load.cpu_permille, RAM: load.memory_permille, Disk: disk }),
    node.needed_because && h("small", {}, capitalize(node.needed_because)),
    showLoad && state !== "no_report" && h("small", {}, `${count(copies, "replica")} · ${bytes(load.free_bytes)} free`),
    ...disks.map(({ path, failing }) => failing && h("p", "notice bad", `Disk ${path} is failing`)),
  );
}

/** @param {Gateway} gateway @param {boolean} showLoad */
function gatewayTile({ name, state, url, s3_url, heartbeat_age_millis: age, ...load }, showLoad) {
  return tile(
    { name, state, address: url.replace(/^\w+:\/\//, ""), age },
    s3_url && h("small", {}, `S3 at ${s3_url}`),
    showLoad && state === "live" && gauges({ CPU: load.cpu_permille, RAM: load.memory_permille }),
    showLoad && state === "live" && h("small", {}, count(load.requests_active, "active request")),
  );
}
