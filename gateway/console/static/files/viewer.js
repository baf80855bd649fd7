// The dialog that shows one file of a listing. The URL's parameter `open` names the file.

import { contentUrl, fileUrl, join, nameOf, withoutOpenFile } from "../api/paths.js";
import { button, iconButton, menuButton } from "../ui/buttons.js";
import { openDialog } from "../ui/dialogs.js";
import { fill, h } from "../ui/dom.js";
import { emptyState, errorState, loading } from "../ui/feedback.js";
import { commandsFor, menuOf } from "./commands.js";
import { can, stat } from "./entries.js";
import { fileFacts } from "./facts.js";
import { lockStatus } from "./locks.js";
import { preview } from "./preview.js";
import { publicUrlField } from "./public.js";
import { thumbnailUrl } from "./thumbnails.js";

/** @import { Entry } from "../api/documents.js" */
/** @import { Listing } from "./listing.js" */

/** The state of a history entry that has the listing before it, so that closing the viewer can go back. */
const OVER_LISTING = "viewer";

/** Keeps the viewer and the URL in step. Returns a function that opens a file. @param {Listing} listing */
export function connectViewer(listing) {
  const { route, query, signal } = listing.source;
  /** @type {ReturnType<typeof openViewer> | undefined} */
  let viewer;
  /** @param {string} path */
  const urlOf = (path) =>
    route === "list" ? fileUrl(path) : `${withoutOpenFile(location.hash)}&${new URLSearchParams({ open: path })}`;

  function pathInUrl() {
    const name = !signal.aborted && new URLSearchParams(location.hash.replace(/^[^?]*/, "")).get("open");
    return name && (route === "list" ? join(String(query.path), name) : name);
  }

  /** @param {Entry} [entry] The URL's file, if it is known. */
  function follow(entry) {
    const path = pathInUrl();
    if (!path) return viewer?.close();
    if (!viewer?.dialog.open) viewer = openViewer(listing, onStep, onClose);
    return viewer.show(path, entry);
  }

  /** @param {Entry} entry */
  function onStep(entry) {
    history.replaceState(history.state, "", urlOf(entry.path));
    follow(entry);
  }

  /** @param {HTMLDialogElement} dialog @param {string} path The file that it showed last. */
  function onClose(dialog, path) {
    // The close event comes with the next frame. By then, another viewer may have opened.
    if (dialog !== viewer?.dialog) return;
    viewer = undefined;
    listing.reveal(path);
    if (!pathInUrl()) return;
    if (history.state === OVER_LISTING) history.back();
    else history.replaceState(null, "", withoutOpenFile(location.href));
  }

  addEventListener("hashchange", () => follow(), { signal });
  signal.addEventListener("abort", () => follow());
  // The router has yet to put the page into the document.
  queueMicrotask(() => follow());
  return (/** @type {Entry} */ entry) => {
    if (!pathInUrl()) history.pushState(OVER_LISTING, "");
    onStep(entry);
  };
}

/**
 * @param {Listing} listing @param {(entry: Entry) => void} onStep
 * @param {(dialog: HTMLDialogElement, path: string) => void} onClose
 */
function openViewer(listing, onStep, onClose) {
  const content = h("div", "viewer");
  const dialog = openDialog("", content);
  const title = /** @type {HTMLElement} */ (dialog.querySelector("h2"));
  const previous = iconButton("Previous file", "left", () => step(-1));
  const next = iconButton("Next file", "right", () => step(1));
  let current = "";
  dialog.classList.add("wide");
  title.ariaLive = "polite";
  title.after(previous, next);

  /** Null if it is not loaded yet, and undefined if there is none. @param {number} direction */
  function neighbour(direction) {
    const files = listing.selection.entries.filter(({ kind }) => kind === "file");
    const index = files.findIndex(({ path }) => path === current);
    const mayFollow = !listing.isComplete && (index < 0 || direction > 0);
    return (index >= 0 && files[index + direction]) || (mayFollow ? null : undefined);
  }

  /** @param {number} direction */
  async function step(direction) {
    const from = current;
    while (dialog.open && neighbour(direction) === null && (await listing.loadMore()));
    const entry = neighbour(direction);
    if (entry && dialog.open && current === from) onStep(entry);
  }

  /** @param {import("../ui/dom.js").Child[]} children */
  function replace(...children) {
    if (content.contains(document.activeElement)) next.focus();
    // This cancels the download.
    content.querySelector(".preview > img")?.removeAttribute("src");
    fill(content, ...children);
  }

  /** @param {string} path @param {Entry} [known] */
  async function show(path, known) {
    current = path;
    fill(title, nameOf(path));
    if (!known) replace(loading());
    const [entry] = await Promise.all([
      known ?? stat(path).catch((error) => errorState(error, () => show(path))),
      listing.loaded,
    ]);
    if (current !== path || !dialog.open) return;
    replace(...(entry instanceof Node ? [entry] : panes(entry, listing, () => dialog.close())));
    previous.ariaDisabled = String(neighbour(-1) === undefined);
    next.ariaDisabled = String(neighbour(1) === undefined);
  }

  dialog.addEventListener("keydown", (event) => {
    const direction = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    const usesArrows = event.target instanceof Element && event.target.matches("audio, video, input, select");
    if (direction && !usesArrows && !event.altKey && !event.metaKey) step(direction);
  });
  dialog.addEventListener("close", () => onClose(dialog, current));

  /** Does not wait for the close event, because the URL may name a file again by then. */
  function close() {
    dialog.close();
    onClose(dialog, current);
  }
  return { dialog, show, close };
}

/** @param {Entry} entry @param {Listing} listing @param {() => void} close */
function panes(entry, listing, close) {
  const { path, kind, size, lost } = entry;
  if (kind !== "file") return [emptyState("folder", "This is a folder", "Open it from the list.")];
  const { download, share, ...others } = commandsFor([entry], listing);
  const buttons = menuOf({ download, share }).map(([label, symbol, action]) =>
    button(label, action, { symbol, style: symbol === "download" ? "primary" : "" }),
  );
  // These actions change the file or lead away from it, and report to the page behind the dialog.
  const more = menuButton("More actions", () =>
    menuOf(others).map(([label, symbol, action]) => [label, symbol, () => (close(), action())]),
  );
  const obstacle = lost
    ? h("p", "notice bad", "The content of this file is lost. Upload it again, or restore an earlier version.")
    : !can(entry, "read") && h("p", "notice warn", "You may see this file in the list, but not read it.");
  const locked = lockStatus(listing.locks, path);
  const lockNotice = locked && h("p", "notice warn", locked);
  const publicUrl = listing.exposureOf(path).read && publicUrlField(path, true);
  return [
    obstacle || preview(nameOf(path), size ?? 0, contentUrl(path), thumbnailUrl(entry)),
    h("div", "stack", h("div", "row", ...buttons, more), lockNotice, publicUrl, ...fileFacts(entry)),
  ];
}
