// Buckets, with their quotas and restrictions.

import { send } from "../api/http.js";
import { folderUrl } from "../api/paths.js";
import { pathLabel } from "../files/kinds.js";
import { loadExposure, publicBadge } from "../files/public.js";
import { createButton } from "../ui/buttons.js";
import { ask, confirmAction } from "../ui/dialogs.js";
import { h } from "../ui/dom.js";
import { emptyState } from "../ui/feedback.js";
import { bytes, count, DAY_MILLIS, HOUR_MILLIS, parseBytes, parseList } from "../ui/format.js";
import { checkbox, checkField, field, input, select } from "../ui/forms.js";
import { heading } from "../ui/heading.js";
import { table } from "../ui/table.js";
import { bucketRooms } from "./bucket-room.js";
import { patchChanged } from "./changes.js";
import { editHistory } from "./history.js";
import { findOwned, ownerFields, ownerLabel, owningGroup } from "./owners.js";
import { limitInput, usage } from "./quota.js";
import { showSnapshots } from "./snapshots.js";
import { editTrashAndLinks } from "./trash-and-links.js";

/** @import { Bucket } from "../api/documents.js" */
/** @typedef {Bucket & {mayDelete?: boolean}} Row */

/** @param {import("../router.js").Context} context */
export function bucketsPage({ user, isAdmin, signal }) {
  let exposure = loadExposure("/", signal);
  const roomIn = bucketRooms(user, signal);
  /** @param {Bucket} bucket */
  async function editAndMark(bucket) {
    const isChanged = await editPublicAccess(bucket);
    if (isChanged) exposure = loadExposure("/", signal);
    return isChanged;
  }
  const { element, thenReload } = table({
    route: "buckets",
    signal,
    async extend(buckets) {
      const owned = isAdmin ? [] : await findOwned(buckets, user, signal);
      return buckets.map((bucket) => ({ ...bucket, mayDelete: isAdmin || owned.includes(bucket.name) }));
    },
    cells: (/** @type {Row} */ bucket) => cells(bucket, exposure, !isAdmin && roomIn(bucket.name)),
    empty: emptyState("bucket", "No buckets", "Create a bucket to store files."),
    actions(bucket) {
      /** @type {import("../ui/buttons.js").MenuItem[]} */
      const items = [
        [`Versioning of ${bucket.name}`, "clock", () => editHistory(bucket)],
        [`Snapshots of ${bucket.name}`, "camera", () => showSnapshots(bucket.name)],
        [`Trash and links of ${bucket.name}`, "restore", () => editTrashAndLinks(bucket)],
        [`Public access to ${bucket.name}`, "globe", () => editAndMark(bucket)],
        [`Change feed of ${bucket.name}`, "feed", () => editChangeFeed(bucket)],
      ];
      if (isAdmin) items.push([`Edit ${bucket.name}`, "edit", () => edit(bucket)]);
      if (bucket.mayDelete) items.push([`Delete ${bucket.name}`, "trash", () => remove(bucket)]);
      return items;
    },
  });
  const add = createButton(
    "New bucket",
    thenReload(() => create(user, isAdmin)),
  );
  return [heading("Buckets", "Top-level folders, each with an owner and its own limits.", add), element];
}

/** @param {Bucket} bucket @param {ReturnType<typeof loadExposure>} exposure @param {Node | false} room */
function cells({ name, owner, max_file_bytes, usage_hidden, ...bucket }, exposure, room) {
  const label = h("div", "row wrap tight", h("a", { href: folderUrl(`/${name}`) }, pathLabel(name, "bucket")));
  exposure.then((of) => label.append(publicBadge(of(`/${name}`)) || ""));
  const code = erasureCode(bucket);
  const sizeLimit = max_file_bytes === null ? "" : ` up to ${bytes(max_file_bytes)}`;
  const place = bucket.place?.length ? ` in ${bucket.place.join(", ")}` : "";
  const ownerQuota = bucket.quota_bytes === null ? "Unlimited" : usage(bucket.used_bytes, bucket.quota_bytes);
  /** @type {import("../ui/dom.js").Child[]} */
  const stored = [usage(bucket.bucket_used_bytes, bucket.bucket_quota_bytes), breakdown(bucket.bucket_usage)];
  return {
    Name: label,
    Owner: ownerLabel(owner),
    Storage: h("div", {}, ...(usage_hidden ? [] : stored), room),
    "Owner’s quota": !usage_hidden && (owningGroup(owner) ? "Does not apply" : ownerQuota),
    Redundancy: `${count(bucket.copies, "replica")}${code && `, then erasure code ${code}`}, ${count(bucket.clusters, "cluster")}${place}`,
    Accepts: (bucket.allowed_extensions.join(", ") || "Any file") + sizeLimit,
  };
}

/** Empty if the bucket has none. @param {Pick<Bucket, "erasure">} bucket */
const erasureCode = ({ erasure }) => (erasure && erasure !== "off" ? erasure : "");

/** Says what holds the space, unless only current files do. @param {Bucket["bucket_usage"]} parts */
function breakdown(parts) {
  if (!parts) return false;
  const { file_bytes, history_bytes, trash_bytes, snapshot_bytes, part_bytes } = parts;
  if (history_bytes + trash_bytes + snapshot_bytes + part_bytes === 0) return false;
  const named = {
    Files: file_bytes,
    "Earlier versions": history_bytes,
    Trash: trash_bytes,
    Snapshots: snapshot_bytes,
    "Unfinished uploads": part_bytes,
  };
  const lines = Object.entries(named).filter(([, size]) => size > 0);
  return h("div", "muted", ...lines.map(([name, size]) => h("small", "clip", `${name}: ${bytes(size)}`)));
}

/** @param {string} user @param {boolean} isAdmin */
function create(user, isAdmin) {
  const [name, quota] = [input({ required: true }), limitInput()];
  const owner = isAdmin ? ownerFields(user) : undefined;
  const submit = () =>
    send("POST", "buckets", {
      name: name.value.trim(),
      owner: owner?.value(),
      bucket_quota_bytes: parseBytes(quota.value),
    });
  const fields = [field("Name", name), ...(owner?.fields ?? []), field("Quota", quota)];
  return ask({ title: "New bucket", action: "Create", fields, submit });
}

/** @param {Bucket} bucket */
function edit(bucket) {
  const owner = ownerFields(bucket.owner);
  const [quota, fileSize] = [limitInput(bucket.bucket_quota_bytes), limitInput(bucket.max_file_bytes)];
  const extensions = input({
    value: bucket.allowed_extensions.join(", "),
    placeholder: "Any, or a list like pdf, jpg",
  });
  const audit = checkbox(bucket.audit_reads);
  const placement = placementFields(bucket);
  const erasure = erasureFields(bucket);
  const before = { ...bucket, ...placement.values(), ...erasure.values() };
  return ask({
    title: `Edit ${bucket.name}`,
    action: "Save",
    fields: [
      ...owner.fields,
      field("Quota", quota),
      field("Maximum file size", fileSize),
      field("Allowed extensions", extensions),
      ...placement.fields,
      ...erasure.fields,
      checkField(audit, "Record downloads in the audit log"),
    ],
    submit: () =>
      patchChanged(`buckets/${bucket.name}`, before, {
        ...placement.values(),
        ...erasure.values(),
        owner: owner.value(),
        bucket_quota_bytes: parseBytes(quota.value),
        max_file_bytes: parseBytes(fileSize.value),
        allowed_extensions: parseList(extensions.value),
        audit_reads: audit.checked,
      }),
  });
}

/** @param {Bucket} bucket */
function editPublicAccess(bucket) {
  const allowed = checkbox(bucket.public ?? false);
  const help = "Only a grant to everyone makes files public. Forbidding them also suspends the existing ones.";
  return ask({
    title: `Public access to ${bucket.name}`,
    action: "Save",
    fields: [checkField(allowed, "Allow grants to everyone"), h("p", "muted", help)],
    submit: () => patchChanged(`buckets/${bucket.name}`, { public: !!bucket.public }, { public: allowed.checked }),
  });
}

/** @param {Bucket} bucket */
function editChangeFeed(bucket) {
  const records = checkbox(bucket.changes ?? false);
  const help = "Programs and webhooks follow the feed. Turning it off discards the recorded changes.";
  return ask({
    title: `Change feed of ${bucket.name}`,
    action: "Save",
    fields: [checkField(records, "Record changes"), h("p", "muted", help)],
    submit: () => patchChanged(`buckets/${bucket.name}`, { changes: !!bucket.changes }, { changes: records.checked }),
  });
}

/** The fields for the replicas, the clusters, the place and the tier. @param {Bucket} bucket */
function placementFields(bucket) {
  const copies = input({ type: "number", min: 1, required: true, value: bucket.copies });
  const clusters = input({ type: "number", min: 1, required: true, value: bucket.clusters });
  /** @type {[string, string][]} */
  const acks = [
    ["async", "When one cluster has the file"],
    ["sync", "When all clusters have the file"],
  ];
  const ack = select(acks, bucket.cluster_ack);
  const place = input({ value: bucket.place?.join(", ") ?? "", placeholder: "Any, or a list like alpha, lyon" });
  const placeHelp = "Existing files move there. Names, small files and patches stay on the supernodes.";
  const tier = input({ value: bucket.tier?.name ?? "", placeholder: "None" });
  const moveDays = bucket.tier?.mode === "move" ? bucket.tier.after_millis / DAY_MILLIS : "";
  const days = input({ type: "number", min: 0, step: "any", placeholder: "Never", value: moveDays });
  const fields = [
    field("Replicas of new files", copies),
    field("Clusters", clusters),
    field("Acknowledge uploads", ack),
    field("Place", place, placeHelp),
    field("S3 tier", tier),
    field("Days until replicas are dropped", days, "Applies to files that are in the S3 tier."),
  ];
  function values() {
    const name = tier.value.trim() || null;
    const moves = name !== null && days.value !== "";
    // An undefined value is left out of the request.
    return {
      copies: copies.valueAsNumber,
      clusters: clusters.valueAsNumber,
      cluster_ack: ack.value,
      place: place.value.trim().toLowerCase() === "any" ? [] : parseList(place.value),
      tier: name,
      tier_mode: name === null ? undefined : moves ? "move" : "mirror",
      tier_after_millis: moves ? Math.round(days.valueAsNumber * DAY_MILLIS) : undefined,
    };
  }
  return { fields, values };
}

/** @param {Bucket} bucket */
function erasureFields(bucket) {
  const code = input({ value: erasureCode(bucket), placeholder: "Off" });
  const value = (bucket.erasure_after_millis ?? HOUR_MILLIS) / HOUR_MILLIS;
  const hours = input({ type: "number", min: 0, step: "any", required: true, value });
  const accept = checkbox(bucket.accept_lower_tolerance ?? false);
  const fields = [
    field("Erasure code", code, "For example, 4+2 needs 6 nodes and survives the loss of 2."),
    field("Hours until files are coded", hours),
    checkField(accept, "Convert even if fewer nodes, hosts or zones may then fail"),
  ];
  function values() {
    const erasure = code.value.trim().toLowerCase() || "off";
    const after = Math.round(hours.valueAsNumber * HOUR_MILLIS);
    return {
      erasure,
      erasure_after_millis: erasure === "off" ? undefined : after,
      accept_lower_tolerance: accept.checked,
    };
  }
  return { fields, values };
}

/** @param {Bucket} bucket */
function remove({ name }) {
  const consequence =
    "This also deletes its grants. The bucket must have no files, trash, earlier versions or snapshots.";
  return confirmAction("Delete", name, consequence, () => send("DELETE", `buckets/${name}`));
}
