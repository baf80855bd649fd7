// Polls the key-value stores, and draws each shard as a tile.

import { get } from "../api/http.js";
import { fill, h, patch } from "../ui/dom.js";
import { badge, emptyState, loading } from "../ui/feedback.js";
import { bytes, capitalize, count, describe } from "../ui/format.js";
import { heading } from "../ui/heading.js";

/** @import { Shard, ShardReplica, Store } from "../api/documents.js" */

const POLL_MILLIS = 2000;
const TIMEOUT_MILLIS = 20_000;
const STORE_TONES = /** @type {const} */ ({
  starting: "accent",
  healthy: "good",
  degraded: "warn",
  unavailable: "bad",
  unknown: "warn",
  lost: "bad",
  unregistered: "warn",
});
const REPLICA_TONES = /** @type {const} */ ({ leader: "good", follower: "neutral", joining: "warn", down: "bad" });

/** @param {import("../router.js").Context} context */
export function storesPage({ signal }) {
  const failure = h("p", { class: "notice bad", hidden: true });
  const body = h("div", "stack", loading());
  const empty = () => emptyState("database", "No stores", "An administrator creates one with “dbfs kv create”.");

  async function poll() {
    if (signal.aborted) return;
    try {
      /** @type {{items: Store[]}} */
      const { items } = await get("stores", {}, AbortSignal.timeout(TIMEOUT_MILLIS));
      patch(body, h("div", "stack", ...(items.length ? items.map(storeCard) : [h("div", "card", empty())])));
      failure.hidden = true;
    } catch (error) {
      fill(failure, `${describe(error)} This page is out of date, and keeps trying.`);
      failure.hidden = false;
    }
    body.classList.toggle("stale", !failure.hidden);
    setTimeout(poll, POLL_MILLIS);
  }
  poll();
  return [heading("Key-value stores", "The live state of every shard."), failure, body];
}

/** @param {Store} store */
function storeCard(store) {
  const state = badge(capitalize(store.state), STORE_TONES[store.state]);
  const quota = store.quota_bytes === null ? "no quota" : `quota ${bytes(store.quota_bytes)}`;
  const isKnown = store.state !== "unknown";
  const facts = [
    ...(store.usage_known ? [count(store.keys, "key"), bytes(store.bytes)] : ["usage unknown"]),
    quota,
    ...(store.owner ? [`owner ${store.owner}`] : []),
    `cluster ${store.cluster}`,
  ];
  const remedy =
    `If a replica survives, run “dbfs kv rebuild ${store.name}”. ` +
    `Otherwise restore it with “dbfs backup restore DIR --kv ${store.name}”.`;
  const protocol = `Redis protocol (${store.resp_tls ? "TLS" : "no TLS"}): ${store.resp.join(", ")}`;
  return h(
    "section",
    "card padded stack",
    h("div", "row wrap", h("h2", "grow clip", store.name), state),
    h("p", {}, facts.join(" · ")),
    store.state === "lost" && h("p", "notice bad", remedy),
    store.state === "unregistered" && h("p", "notice", `Register it with “dbfs kv adopt ${store.name}”.`),
    store.resp.length > 0 && h("p", "muted", protocol),
    isKnown
      ? h("ul", "servers", ...store.shards.map(shardTile))
      : h("p", "muted", "Its cluster has not reported on it recently."),
  );
}

/** @param {Shard} shard */
function shardTile(shard) {
  const usage = h("small", {}, `${count(shard.keys, "key")} · ${bytes(shard.bytes)}`);
  const problem = badge(shard.lost ? "Lost" : "No leader", "bad");
  return h(
    "li",
    shard.leader ? "server stack tight" : "server stack tight bad",
    h("div", "row", h("h3", "grow", `Shard ${shard.index}`), shard.leader ? usage : problem),
    ...shard.replicas.flatMap(replicaRows),
  );
}

/** @param {ShardReplica} replica */
function replicaRows({ node, state, leaving, error }) {
  const role = badge(capitalize(state), REPLICA_TONES[state]);
  return [
    h("div", "row", h("span", "grow clip", node), leaving && badge("Leaving", "warn"), role),
    error && h("small", {}, error),
  ];
}
