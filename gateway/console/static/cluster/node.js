// The details of one node or supernode, with the actions that drain it.

import { send } from "../api/http.js";
import { ask, openDialog } from "../ui/dialogs.js";
import { h, patch } from "../ui/dom.js";
import { facts } from "../ui/facts.js";
import { gauge } from "../ui/feedback.js";
import { bytes, capitalize, count, duration } from "../ui/format.js";
import { form } from "../ui/forms.js";
import { nodeGroups } from "./map.js";

/** @import { Status, StorageNode } from "../api/documents.js" */

/**
 * Opens the dialog, and returns a function that gives it a newer status.
 * @param {string} group @param {number} number @param {Status} first @param {boolean} isAdmin
 */
export function openNode(group, number, first, isAdmin) {
  /** @param {Status} status */
  function find(status) {
    const members = nodeGroups(status).find(({ name }) => name === group);
    const node = members?.nodes.find((node) => node.node === number);
    return node && { node, leads: node.name === members?.leader };
  }
  const initial = find(first);
  if (!initial) return () => {};
  let { node } = initial;
  const route = `clusters/${encodeURIComponent(group)}/nodes/${number}`;
  const body = h("div", "stack");
  const isDraining = () => ["draining", "drained"].includes(node.state);
  const action = h("button", "button");
  const submit = () => (isDraining() ? send("PATCH", route, { drain: false }) : confirmDrain(route, node));
  /** @param {Status} status */
  function update(status) {
    const found = find(status);
    if (!found) return dialog.close();
    node = found.node;
    patch(body, describeNode(node, found.leads));
    patch(action, h("span", {}, isDraining() ? "Return to service" : "Drain"));
    action.hidden = node.state === "gone";
  }
  const dialog = openDialog(
    node.name || `Node ${number}`,
    body,
    isAdmin && form([], h("div", "row end", action), submit),
  );
  update(first);
  return update;
}

/** @param {string} route @param {StorageNode} node */
async function confirmDrain(route, { name, copies, load }) {
  /** @type {{plan: string}} */
  const { plan } = await send("PATCH", route, { drain: true, dry_run: true });
  const data = copies > 0 && `${count(copies, "replica")} (${bytes(load.used_bytes)}) will move to other nodes. `;
  const fields = [
    h("p", {}, data, plan && `${capitalize(plan)}. `, "Keep the machine running until its state is Drained."),
  ];
  await ask({
    title: `Drain ${name}?`,
    action: "Start drain",
    fields,
    submit: () => send("PATCH", route, { drain: true }),
  });
}

/** @param {StorageNode} node @param {boolean} leads */
function describeNode(node, leads) {
  const { state, heartbeat_age_millis: age, lag_entries: lag } = node;
  const values = {
    State: state === "drained" ? "Drained: it may be stopped" : capitalize(state.replaceAll("_", " ")),
    "Still needed": capitalize(node.needed_because),
    Role: leads ? "Leader" : node.voter ? "Voter" : "Learner",
    Number: String(node.node),
    Host: node.host,
    Zone: node.zone,
    "Control address": node.control,
    "Data address": node.data,
    "Last heartbeat": typeof age === "number" && `${duration(age)} ago`,
    "Log entries behind": lag ? lag.toLocaleString() : "",
    Replicas: node.disks.length > 0 && node.copies.toLocaleString(),
  };
  return h("div", "stack", facts(Object.entries(values).filter(([, value]) => value)), ...node.disks.map(describeDisk));
}

/** @param {StorageNode["disks"][number]} disk */
function describeDisk(disk) {
  const latencies = Object.entries({ reads: disk.read_micros, writes: disk.write_micros, syncs: disk.sync_micros });
  const trouble = disk.failing
    ? "The disk is failing."
    : disk.draining
      ? "The disk is draining."
      : disk.refuses_because;
  const verified = typeof disk.unverified_millis === "number" && `Verified within ${duration(disk.unverified_millis)}`;
  return h(
    "div",
    "server stack tight",
    h("h3", {}, disk.path),
    gauge(`${bytes(disk.used_bytes)} used, ${bytes(disk.free_bytes)} free`, 1 - disk.free_bytes / disk.capacity_bytes),
    h("small", {}, latencies.map(([name, micros]) => `${name} ${(micros / 1000).toFixed(1)} ms`).join(" · ")),
    verified && h("small", {}, verified),
    trouble && h("p", `notice ${disk.failing ? "bad" : "warn"}`, capitalize(trouble)),
  );
}
