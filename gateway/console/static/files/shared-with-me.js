// The files and folders that other users have shared with the user or with their groups, and the buckets of
// those groups.

import { loadGroupBuckets, owningGroup } from "../access/owners.js";
import { presetOf } from "../access/rights.js";
import { get, hasStatus, send } from "../api/http.js";
import { Pages } from "../api/pages.js";
import { folderUrl, nameOf, parentOf } from "../api/paths.js";
import { iconButton } from "../ui/buttons.js";
import { fill, h } from "../ui/dom.js";
import { badge, emptyState, toast } from "../ui/feedback.js";
import { heading } from "../ui/heading.js";
import { table } from "../ui/table.js";
import { choose } from "../uploads/sources.js";
import { pathLabel } from "./kinds.js";

/** @import { Bucket, Entry, Grant, TrashItem } from "../api/documents.js" */

/** @param {import("../router.js").Context} context */
export function sharedWithMePage({ user, queue, signal }) {
  /** A grant names only a path. @type {Map<string, Promise<Entry>>} */
  const entries = new Map();

  /** The user may be unable to upload into the file's folder. @param {string} path */
  async function replace(path) {
    const [chosen] = (await choose("files")).files;
    if (chosen) queue.add([{ path, file: chosen.file }]);
  }

  /** @param {Grant} grant */
  function nameCell({ path, rights, paused }) {
    const name = nameOf(path);
    if (paused) return h("div", "row", pathLabel(name, "directory"), badge("Deleted", "warn"));
    // The folder page also opens a file.
    const link = h("a", { href: folderUrl(path) }, pathLabel(name, "directory"));
    const cell = h("div", "row", link);
    const entry = entries.get(path) ?? get("stat", { path }, signal);
    entries.set(path, entry);
    entry.then(
      ({ kind }) => {
        fill(link, pathLabel(name, kind));
        if (kind === "file" && rights.includes("write"))
          cell.append(iconButton(`Replace ${name}`, "upload", () => replace(path)));
      },
      (error) => hasStatus(error, 404) && rights.includes("list") && cell.append(badge("Moved or deleted", "warn")),
    );
    return cell;
  }

  const { element } = table({
    route: "grants",
    query: { held: true },
    signal,
    extend: async (grants) => [...(await loadGroupBuckets(user, signal)).map(asGrant), ...grants],
    empty: emptyState("group", "Nothing is shared with you", "Files and folders that others share appear here."),
    cells: (/** @type {Grant} */ grant) => ({
      Name: nameCell(grant),
      Location: h("span", "path", parentOf(grant.path)),
      "Shared with": grant.group ? `Group ${grant.group}` : "You",
      Access: presetOf(grant.rights).replace("Custom", `Custom: ${grant.rights.join(", ")}`),
    }),
    actions({ path, rights, paused }) {
      const mayRestore = paused && rights.includes("list") && rights.includes("write");
      const action = () => restore(path).then(() => entries.delete(path) || true);
      return mayRestore ? [[`Restore ${nameOf(path)}`, "restore", action]] : [];
    },
  });
  return [heading("Shared with me", "What others have shared with you or your groups."), element];
}

/** The rights of the members of the group that owns a bucket. @param {Bucket} bucket @returns {Grant} */
function asGrant({ name, owner }) {
  return { path: `/${name}`, group: owningGroup(owner), rights: ["list", "read", "write", "delete"] };
}

/** Brings back a deleted entry. The lists show only what belonged to the share. @param {string} path */
async function restore(path) {
  /** @type {Pages<TrashItem>} */
  const trash = new Pages("trash", { path }, new AbortController().signal);
  const find = () => trash.items.find((item) => item.path === path);
  while (!trash.isComplete && !find()) await trash.load();
  const item = find();
  if (item) await send("POST", "trash/restore", { id: item.id, part: item.inside && path });
  else await send("POST", "versions/restore", { path });
  toast(`Restored ${path}.`);
}
