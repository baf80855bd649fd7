// The actions that the user's rights allow on a selection. Menus, buttons and keys all use this one list.

import { folderUrl, parentOf, snapshotOf } from "../api/paths.js";
import { download, downloadAll, remove, rename } from "./actions.js";
import { announceChange, can, canMove, canRead, canShare } from "./entries.js";
import { pickTarget } from "./picker.js";
import { showPublicUrl } from "./public.js";
import { showQuota } from "./quotas.js";
import { restore } from "./restore.js";
import { openShareDialog } from "./shares.js";
import { showVersions } from "./versions.js";

/** @import { Entry } from "../api/documents.js" */
/** @import { MenuItem } from "../ui/buttons.js" */
/** @import { Listing } from "./listing.js" */

/** @param {import("./entries.js").Item} item */
export const share = (item) => openShareDialog(item, () => announceChange());

/** @param {Record<string, MenuItem | false | undefined>} commands */
export const menuOf = (commands) => Object.values(commands).filter((command) => !!command);

/** @param {Entry[]} entries @param {Listing} listing @returns {Record<string, MenuItem | false | undefined>} */
export function commandsFor(entries, { folder, exposureOf, selection, isComplete }) {
  const [first, second] = entries;
  if (!first) return {};
  const one = !second && first;
  const isReadable = entries.every(canRead);
  const isInBucket = first.kind !== "bucket";
  const isWholeFolder = second && isComplete && entries.length === selection.entries.length && folder;
  const save = () => (isWholeFolder ? download(isWholeFolder) : downloadAll(entries));
  return {
    download: isReadable && [second || first.kind === "file" ? "Download" : "Download as zip", "download", save],
    restore: folder?.isRestorable && ["Restore", "restore", () => restore(entries)],
    share: one && canShare(one) && ["Share", "link", () => share(one)],
    publicUrl: one && exposureOf(one.path).read && ["Public URL", "globe", () => showPublicUrl(one)],
    versions: one &&
      one.kind === "file" &&
      !snapshotOf(one.path) &&
      can(one, "list") && ["Versions", "clock", () => showVersions(one.path).then(() => announceChange())],
    quota: one && one.kind !== "file" && !snapshotOf(one.path) && ["Quota", "gauge", () => showQuota(one.path)],
    parent: one &&
      isInBucket &&
      !folder && ["Open folder", "folder", () => location.assign(folderUrl(parentOf(one.path)))],
    copy: isInBucket && isReadable && ["Copy", "copy", () => pickTarget({ verb: "copy", entries })],
    move: entries.every(canMove) && ["Move", "move", () => pickTarget({ verb: "move", entries })],
    rename: one && canMove(one) && can(folder ?? one, "write") && ["Rename", "edit", () => rename(one)],
    remove: isInBucket && entries.every((entry) => can(entry, "delete")) && ["Delete", "trash", () => remove(entries)],
  };
}
