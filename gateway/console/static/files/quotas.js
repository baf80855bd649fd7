// Lists, shows and sets the quotas of folders and buckets.

import { patchChanged } from "../access/changes.js";
import { limitInput, usage } from "../access/quota.js";
import { get, send } from "../api/http.js";
import { contains, folderUrl, nameOf, parentOf } from "../api/paths.js";
import { button, createButton } from "../ui/buttons.js";
import { ask, confirmAction, openDialog } from "../ui/dialogs.js";
import { fill, h } from "../ui/dom.js";
import { facts } from "../ui/facts.js";
import { emptyState, toast } from "../ui/feedback.js";
import { filters } from "../ui/filters.js";
import { bytes, parseBytes } from "../ui/format.js";
import { field, input } from "../ui/forms.js";
import { heading } from "../ui/heading.js";
import { table } from "../ui/table.js";
import { announceChange } from "./entries.js";
import { fileCount, followRoom } from "./room.js";

/** @import { Explanation, PathQuota } from "../api/documents.js" */

const OF_FOLDER = "A folder’s quota counts the current files below it, but not the trash, versions or snapshots.";
const OF_BUCKET = "A bucket’s size includes its trash, earlier versions and snapshots.";
const WHO_SETS = "A folder’s quota needs the right “manage” on its parent, and a bucket’s needs an administrator.";

/** @param {import("../router.js").Context} context */
export function quotasPage(context) {
  const { query, signal } = context;
  const { element, thenReload } = table({
    route: "quotas",
    query: { path: query.get("path") },
    signal,
    empty: emptyState("gauge", "No quotas", "The quotas of the folders and buckets that you use appear here."),
    cells: (/** @type {PathQuota} */ quota) => ({
      Path: h("a", { class: "path", href: folderUrl(quota.path) }, quota.path),
      Size: usedCell(quota.used_bytes, quota.limit_bytes, bytes),
      Files: usedCell(quota.used_files, quota.limit_files, fileCount),
      Room: joinAmounts(quota.room_bytes, quota.room_files),
    }),
    actions: ({ path }) => [[`Quota of ${path}`, "gauge", () => showQuota(path)]],
  });
  const own = h("p", { role: "status" });
  followRoom({ ...context, path: "/" }, (room) => {
    const { used, limit, room: left = 0 } = room?.quota ?? {};
    if (typeof used !== "number" || typeof limit !== "number") return fill(own);
    const text = `Your own buckets together hold ${bytes(used)} of ${bytes(limit)}, and have room for ${bytes(left)}.`;
    if (own.textContent !== text) fill(own, text);
  });
  return [
    heading("Quotas", `${OF_FOLDER} ${OF_BUCKET}`, createButton("New quota", thenReload(create))),
    filters(query, { path: ["Above or below", input({ placeholder: "/" })] }),
    own,
    element,
  ];
}

/** @param {number | null} used @param {number | null} limit @param {(amount: number) => string} format */
const usedCell = (used, limit, format) => (used === null ? h("span", "muted", "Hidden") : usage(used, limit, format));

/** @param {number | null} size @param {number | null} files */
const joinAmounts = (size, files) =>
  [size !== null && bytes(size), files !== null && fileCount(files)].filter(Boolean).join(" and ");

/** @param {PathQuota} [quota] */
function limitFields(quota) {
  const size = limitInput(quota?.limit_bytes);
  const files = input({ type: "number", min: 0, value: quota?.limit_files ?? "", placeholder: "Unlimited" });
  return {
    fields: [field("Size", size, "Existing files stay, even if they exceed a limit."), field("Number of files", files)],
    values: () => ({ limit_bytes: parseBytes(size.value), limit_files: files.value ? files.valueAsNumber : null }),
  };
}

/** @param {string} path @param {PathQuota | undefined} quota @param {ReturnType<typeof limitFields>} limits */
function save(path, quota, limits) {
  const before = { limit_bytes: quota?.limit_bytes ?? null, limit_files: quota?.limit_files ?? null };
  return patchChanged("quotas", before, limits.values(), { path });
}

function create() {
  const path = input({ required: true, placeholder: "/bucket/folder" });
  const limits = limitFields();
  async function submit() {
    if (Object.values(limits.values()).every((limit) => limit === null))
      throw new Error("Enter a size, a number of files, or both.");
    await save(path.value, undefined, limits);
  }
  const fields = [field("Path", path, WHO_SETS), ...limits.fields];
  return ask({ title: "New quota", action: "Create", fields, submit });
}

/** @param {string} path */
function remove(path) {
  const submit = () => send("PATCH", "quotas", { path, limit_bytes: null, limit_files: null });
  return confirmAction("Remove", `the quota of ${nameOf(path)}`, "Other quotas above and below it remain.", submit);
}

/** @param {PathQuota} quota */
function quotaFacts({ path, used_bytes, limit_bytes, room_bytes, used_files, limit_files, room_files }) {
  const rows = [
    ["Size", usedCell(used_bytes, limit_bytes, bytes)],
    ["Files", usedCell(used_files, limit_files, fileCount)],
    ["Room", joinAmounts(room_bytes, room_files)],
  ];
  return h("div", "stack tight", h("h3", {}, path), facts(rows));
}

/**
 * Shows the quotas at and above `path`, and the form for its own to those who may set it.
 * @param {string} path @returns {Promise<boolean>} Whether the quota may have changed.
 */
export async function showQuota(path) {
  const isBucket = parentOf(path) === "/";
  /** @type {[{items: PathQuota[]}, Explanation]} */
  const [{ items }, access] = await Promise.all([
    // The first page is enough, because the quotas above a path sort before those below it.
    get("quotas", { path }),
    get("grants/explain", { path: isBucket ? path : parentOf(path) }),
  ]);
  const applying = items.filter((quota) => contains(quota.path, path)).toReversed();
  const own = applying.find((quota) => quota.path === path);
  const title = `Quota of ${nameOf(path)}`;
  const mayBeHidden = own ? own.usage_hidden : !access.rights.includes("list");
  const showsBucket = isBucket || applying.some((quota) => parentOf(quota.path) === "/");
  const state = [
    !own && h("p", {}, `${nameOf(path)} has no quota of its own${mayBeHidden ? " that you may see" : ""}.`),
    ...applying.map(quotaFacts),
    h("p", "muted", [!isBucket && OF_FOLDER, showsBucket && OF_BUCKET].filter(Boolean).join(" ")),
  ];
  if (!(isBucket ? access.admin : access.rights.includes("manage"))) {
    openDialog(title, ...state, h("p", "muted", `You cannot change it. ${WHO_SETS}`));
    return false;
  }
  const limits = limitFields(own);
  const removal = button("Remove quota", async () => {
    if (await remove(path)) removal.closest("dialog")?.close("submitted");
  });
  const fields = [
    ...state,
    ...limits.fields,
    mayBeHidden && h("p", "muted", "An empty field keeps a limit that you may not see."),
    (own || mayBeHidden) && h("div", "row", removal),
  ];
  if (!(await ask({ title, action: "Save", fields, submit: () => save(path, own, limits) }))) return false;
  toast(`Updated the quota of ${path}.`);
  announceChange();
  return true;
}
