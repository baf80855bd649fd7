// The page of a folder, or of all buckets.

import { queryString, send } from "../api/http.js";
import { folderUrl, join, nameOf } from "../api/paths.js";
import { button, menuButton } from "../ui/buttons.js";
import { h } from "../ui/dom.js";
import { emptyState } from "../ui/feedback.js";
import { heading } from "../ui/heading.js";
import { icon } from "../ui/icons.js";
import { choose } from "../uploads/sources.js";
import { createFolder, download } from "./actions.js";
import { Listing } from "./listing.js";
import { loadExposure, publicBadge } from "./public.js";
import { share } from "./shares.js";
import { showDeletedFiles } from "./versions.js";

/** @import { Context } from "../router.js" */

const RELOAD_MILLIS_MIN = 300;
const RELOAD_MILLIS_MAX = 3000;

/** @param {Context} context */
export function folderPage(context) {
  const { path, queue, signal } = context;
  const empty =
    path === "/"
      ? emptyState("bucket", "No buckets", "Create one on the Buckets page to store files.")
      : emptyState("upload", "This folder is empty", "Drop files or folders anywhere on this page, or choose Upload.");
  const listing = new Listing({ route: "list", query: { path }, signal, empty });
  if (path === "/")
    return [heading("All buckets", "Your buckets, and those that others share with you."), listing.element];
  reloadAfterUploads(context, listing);
  const upload = button("Upload", () => uploadTo(queue, path, choose("files")), { symbol: "upload", style: "primary" });
  const create = button("New folder", () => createFolder(path).then(listing.reload), { symbol: "plus" });
  const more = menuButton("Folder actions", () => [
    ["Upload a folder", "upload", () => uploadTo(queue, path, choose("folder"))],
    ["Search in this folder", "search", () => location.assign(`#/search${queryString({ path })}`)],
    ["Share", "link", () => share({ path, kind: "directory" })],
    ["Download as zip", "download", () => download({ path, kind: "directory" })],
    ["Deleted files", "restore", () => showDeletedFiles(path).then(listing.reload)],
  ]);
  const crumbs = breadcrumbs(path);
  loadExposure(path, signal).then((of) => crumbs.append(publicBadge({ ...of(path), below: false }) || ""));
  return [heading(nameOf(path), crumbs, h("div", "row", upload, create, more)), listing.element];
}

/**
 * @param {Context["queue"]} queue @param {string} folder
 * @param {Promise<import("../uploads/sources.js").LocalFiles>} chosen
 */
export async function uploadTo(queue, folder, chosen) {
  const { files, emptyFolders } = await chosen;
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

/** @param {string} path */
function breadcrumbs(path) {
  const links = path
    .split("/")
    .flatMap((name, index, names) => [
      index > 0 && icon("right"),
      h("a", { class: "clip", href: folderUrl(names.slice(0, index + 1).join("/")) }, name || "All buckets"),
    ]);
  return h("nav", { class: "crumbs row wrap", "aria-label": "Path" }, ...links);
}
