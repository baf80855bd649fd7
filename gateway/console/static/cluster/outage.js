// Explains an outage. The session cannot be confirmed without a quorum of supernodes, but the status can be read.

import { fill, h } from "../ui/dom.js";
import { brand } from "../ui/icons.js";
import { fetchStatus } from "./monitor.js";
import { clusterPage } from "./page.js";

/** Shows the Cluster page by itself if the supernodes have no leader, and reloads once they have one. */
export async function showOutage() {
  const status = await fetchStatus().catch(() => undefined);
  if (!status || status.names.leader) return false;
  // Only administrators receive the state of replication.
  const isAdmin = Boolean(status.replication);
  const page = clusterPage({ isAdmin, signal: new AbortController().signal }, ({ names }) => {
    if (names.leader) location.reload();
  });
  fill(document.body, h("main", "page stack", brand(), ...page));
  return true;
}
