// The page of a folder, or of all buckets.

import { showSnapshots } from "../access/snapshots.js";
import { queryString, send } from "../api/http.js";
import { asOf, bucketOf, fileUrl, folderUrl, join, nameOf, snapshotOf } from "../api/paths.js";
import { button, menuButton } from "../ui/buttons.js";
import { fill, h } from "../ui/dom.js";
import { emptyState } from "../ui/feedback.js";
import { heading } from "../ui/heading.js";
import { choose } from "../uploads/sources.js";
import { createFolder, download } from "./actions.js";
import { asOfSelector, missingInSnapshot, snapshotBanner, snapshotsOf, withRestoreRight } from "./as-of.js";
import { leaveMissingHome } from "./buckets.js";
import { menuOf, share } from "./commands.js";
import { acceptEntries } from "./drag.js";
import { announceChange, can, canRead, canShare, statFolder, subject } from "./entries.js";
import { breadcrumbs } from "./kinds.js";
import { Listing } from "./listing.js";
import { loadExposure, publicBadge } from "./public.js";
import { showQuota } from "./quotas.js";
import { roomLine } from "./room.js";
import { clipboard, paste } from "./transfer.js";
import { showDeletedFiles } from "./versions.js";

/** @import { Context } from "../router.js" */
/** @import { Item } from "./entries.js" */

const RELOAD_MILLIS_MIN = 300;
const RELOAD_MILLIS_MAX = 3000;

/** After a step up, the cursor is on the folder that the user came from. */
let previousPath = "";

/** @param {Context} context */
export function folderPage(context) {
  const { path, queue, signal } = context;
  const isRoot = path === "/";
  /** @type {Promise<Item>} */
  const folder = isRoot ? Promise.resolve({ path, kind: "directory" }) : statFolder(path).then(withRestoreRight);
  if (path === `/${context.user}`) folder.then(({ details }) => (details ? undefined : leaveMissingHome(context)));
  const missing = snapshotOf(path) ? () => missingInSnapshot(path) : undefined;
  function empty() {
    if (isRoot) return emptyState("bucket", "No buckets", "Create one on the Buckets page to store files.");
    return listing.folder && can(listing.folder, "write")
      ? emptyState("upload", "This folder is empty", "Drop files or folders anywhere on this page, or choose Upload.")
      : emptyState("folder", "This folder is empty", "You cannot add files to it.");
  }
  const folderMenu = () => (listing.folder && !isRoot ? menuItems(listing.folder, queue, true) : []);
  /** @type {Listing} */
  const listing = new Listing({ route: "list", query: { path }, signal, empty, missing, folder, folderMenu });
  const cameFrom = previousPath;
  previousPath = path;
  listing.loaded.then(() => document.activeElement?.localName === "main" && listing.reveal(cameFrom));
  if (isRoot) return [heading("All buckets", "Your buckets, and those that others share with you."), listing.element];
  reloadAfterUploads(context, listing);
  const actions = h("div", "folder-actions row");
  const room = !snapshotOf(path) && roomLine(context);
  folder.then((item) => {
    if (room) room.hidden = !can(item, "write");
    if (item.kind === "file") return signal.aborted || location.replace(fileUrl(path));
    const upload = button("Upload", () => uploadTo(queue, path, choose("files")), {
      symbol: "upload",
      style: "primary",
    });
    const create = button("New folder", () => createFolder(path), { symbol: "plus" });
    const more = menuButton("Folder actions", () => menuItems(item, queue, false));
    return fill(actions, ...(can(item, "write") ? [upload, create] : []), more);
  });
  const crumbs = breadcrumbs("Path", path, crumb);
  loadExposure(path, signal).then((of) => crumbs.append(publicBadge({ ...of(path), below: false }) || ""));
  const snapshots = snapshotsOf(path);
  const banner = snapshotOf(path) && snapshotBanner(path, folder, snapshots);
  const subtitle = h("div", {}, crumbs, room);
  return [heading(nameOf(asOf(path)), subtitle, asOfSelector(path, snapshots), actions), banner, listing.element];
}

/** @param {Item} folder @param {Context["queue"]} queue @param {boolean} isContextMenu */
function menuItems(folder, queue, isContextMenu) {
  const { path } = folder;
  const isWritable = can(folder, "write");
  return menuOf({
    create: isContextMenu && isWritable && ["New folder", "plus", () => createFolder(path)],
    paste: isWritable && clipboard && [`Paste ${subject(clipboard.entries)}`, "copy", () => paste(folder)],
    upload: isWritable && ["Upload a folder", "upload", () => uploadTo(queue, path, choose("folder"))],
    search: ["Search in this folder", "search", () => location.assign(`#/search${queryString({ path })}`)],
    usage: can(folder, "list") && [
      "Usage by user and age",
      "chart",
      () => location.assign(`#/usage${queryString({ path })}`),
    ],
    quota: !snapshotOf(path) && ["Quota", "gauge", () => showQuota(path)],
    share: canShare(folder) && ["Share", "link", () => share(folder)],
    download: canRead(folder) && ["Download as zip", "download", () => download(folder)],
    deleted: !snapshotOf(path) &&
      can(folder, "list") && ["Deleted files", "restore", () => showDeletedFiles(path).then(() => announceChange())],
    snapshots: ["Snapshots", "camera", () => showSnapshots(`${bucketOf(asOf(path))}`).then(renderAgain)],
  });
}

const renderAgain = () => dispatchEvent(new HashChangeEvent("hashchange"));

/** A link to an ancestor. Its rights are fetched when a drag first reaches it. @param {string} path */
function crumb(path) {
  const link = h("a", { href: folderUrl(path) });
  /** @type {Item} */
  let folder = { path, kind: "directory" };
  link.addEventListener("dragenter", async () => (folder = await statFolder(path)), { once: true });
  acceptEntries(link, () => folder);
  return link;
}

/**
 * @param {Context["queue"]} queue @param {string} folder
 * @param {Promise<import("../uploads/sources.js").LocalFiles>} chosen
 */
export async function uploadTo(queue, folder, chosen) {
  const [{ files, emptyFolders }, target] = await Promise.all([chosen, statFolder(folder)]);
  if (!can(target, "write")) throw new Error(`You cannot add files to ${nameOf(folder)}.`);
  queue.add(files.map(({ path, file }) => ({ path: join(folder, path), file })));
  for (const path of emptyFolders.map((relative) => join(folder, relative))) {
    await send("POST", "directories", { path });
    queue.dispatchEvent(new CustomEvent("stored", { detail: path }));
  }
}

/** One reload runs at a time, and covers all uploads before it. @param {Context} context @param {Listing} listing */
function reloadAfterUploads({ path, queue, signal }, listing) {
  let isStale = false;
  /** @param {Event} event */
  const onStored = (event) => (isStale ||= event instanceof CustomEvent && event.detail.startsWith(`${path}/`));
  queue.addEventListener("stored", onStored, { signal });
  async function check() {
    const start = performance.now();
    if (isStale) {
      isStale = false;
      await listing.reload();
    }
    // A large folder reloads less often, so that it does not slow the uploads.
    if (!signal.aborted)
      setTimeout(check, Math.min(RELOAD_MILLIS_MIN + 10 * (performance.now() - start), RELOAD_MILLIS_MAX));
  }
  check();
}
