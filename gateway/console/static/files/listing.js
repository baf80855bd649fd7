// A list or grid of files and folders, which loads further pages on demand.
//
// It owns the loaded entries and their order. gestures.js turns clicks and keys into calls of it.

import { hasStatus } from "../api/http.js";
import { folderUrl, nameOf } from "../api/paths.js";
import { button, iconButton } from "../ui/buttons.js";
import { fill, h } from "../ui/dom.js";
import { errorState, loading } from "../ui/feedback.js";
import { count, describe } from "../ui/format.js";
import { VirtualRows } from "../ui/virtual-rows.js";
import { commandsFor, menuOf } from "./commands.js";
import { changes, loadEntries } from "./entries.js";
import { listenToKeys, listenToPointer } from "./gestures.js";
import { hiddenSwitch, onlyHiddenFiles } from "./hidden.js";
import { loadLocks } from "./locks.js";
import { loadExposure } from "./public.js";
import { entryRow, headRow, paintRow } from "./row.js";
import { Selection } from "./selection.js";
import { connectViewer } from "./viewer.js";

/** @import { Entry, Lock } from "../api/documents.js" */
/** @import { Query } from "../api/http.js" */
/** @import { Item } from "./entries.js" */
/** @import { MenuItem } from "../ui/buttons.js" */
/** @typedef {{sort: string, descending: boolean, grid: boolean}} View */

const VIEW_KEY = "dbfs.view";
/** The End key and "Select all" load at most this many more entries. */
const LOAD_ALL_MAX = 100_000;
/** The server does not sort search results, so the browser does if there are fewer than this. */
const RESULTS_SORTED_MAX = 1000;
const NATURAL = new Intl.Collator(undefined, { numeric: true, sensitivity: "accent" });

export class Listing {
  /** @type {View} */
  view = savedView();
  /** Missing for search results. @type {Item | undefined} */
  folder;
  /** @type {(path: string) => import("./public.js").Exposure} */
  exposureOf = () => ({ read: false, list: false, below: false });
  /** @type {Lock[]} */
  locks = [];
  selection = new Selection(() => this.#paint());
  /** @type {import("../api/pages.js").Pages<Entry> | undefined} */
  #pages;
  /** @type {Promise<boolean> | undefined} */
  #nextPage;
  #failure = "";
  #isSorted = true;
  #generation = 0;
  /** The paths to select once they are listed. @type {Set<string>} */
  #wanted = new Set();
  #viewport = h("div", {
    class: "viewport",
    role: "grid",
    "aria-label": "Files",
    "aria-multiselectable": "true",
    hidden: true,
  });
  #message = h("div", "stack grow", loading());
  #status = h("span", { class: "grow", "aria-live": "polite" });
  #actions = h("div", "row");
  #paintSwitch = hiddenSwitch(() => this.reload());
  #footer = h(
    "div",
    { class: "listing-footer row muted", hidden: true },
    this.#status,
    this.#paintSwitch(0),
    this.#actions,
  );
  #head = headRow(this);
  /** @type {VirtualRows} */
  rows = new VirtualRows(
    this.#viewport,
    (index) => entryRow(this, index),
    () => this.loadMore(),
  );
  element = h("div", "listing card", this.#viewport, this.#message, this.#footer);

  /**
   * @param {{route: "list" | "search", query: Query, signal: AbortSignal, empty: () => Node,
   *   missing?: () => Node, folder?: Promise<Item>, folderMenu?: () => MenuItem[],
   *   startScan?: () => import("../ui/scan.js").Scan}} source
   */
  constructor(source) {
    this.source = source;
    this.#viewport.append(this.#head.element, this.rows.element);
    /** @param {Event} event */
    const onChange = (event) => {
      this.#wanted = new Set(/** @type {CustomEvent} */ (event).detail);
      this.reload();
    };
    changes.addEventListener("change", onChange, { signal: source.signal });
    listenToPointer(this);
    listenToKeys(this);
    this.loaded = this.reload();
    this.openFile = connectViewer(this);
  }

  get isComplete() {
    return this.#pages?.isComplete ?? true;
  }

  /** Loads enough entries to keep the scroll position and the selection. @returns {Promise<void>} */
  reload = () => (this.loaded = this.#load());

  /** A load that a later one has replaced ends with that one. @returns {Promise<void>} */
  async #load() {
    const { route, query, signal, empty, missing } = this.source;
    const { sort, descending, grid } = this.view;
    const generation = ++this.#generation;
    const isSearch = route === "search";
    const order = { sort: sort === "modified" ? "mtime" : sort, descending };
    const options = isSearch ? { ignore_case: true, words: true, directories: true } : order;
    const kept = this.selection.entries.findLastIndex(({ path }) => this.selection.paths.has(path)) + 1;
    const length = Math.max(kept, this.rows.end, isSearch ? RESULTS_SORTED_MAX : 1);
    const [loaded, exposureOf, locks, folder] = await Promise.all([
      loadEntries(this.source, options, length).catch((error) =>
        missing && hasStatus(error, 404) ? missing() : errorState(error, this.reload),
      ),
      loadExposure(String(query.path || "/"), signal),
      loadLocks(String(query.path || "/"), signal).catch(() => []),
      this.source.folder,
    ]);
    await this.rows.whenIdle();
    if (signal.aborted) return;
    if (generation !== this.#generation) return this.loaded;
    const pages = loaded instanceof Node ? undefined : loaded;
    const entries = pages?.items ?? [];
    [this.#pages, this.exposureOf, this.folder, this.#failure] = [pages, exposureOf, folder, ""];
    this.locks = locks;
    this.#isSorted = this.isComplete || !!pages?.query.sort;
    if (this.isComplete && !pages?.query.sort) entries.sort((a, b) => compare(a, b, this.view));
    this.#viewport.hidden = entries.length === 0;
    this.#footer.hidden = entries.length === 0 && !pages?.omitted;
    this.#message.hidden = entries.length > 0;
    const placeholder = pages?.omitted ? onlyHiddenFiles : empty;
    fill(this.#message, loaded instanceof Node ? loaded : placeholder());
    const hadFocus = this.rows.element.contains(document.activeElement);
    const isNew = this.selection.reset(entries, this.#wanted);
    this.#wanted = new Set();
    this.element.classList.toggle("tiles", grid);
    this.rows.reset(entries.length, grid);
    if (isNew || hadFocus) this.rows.focus(this.selection.cursor, isNew);
  }

  /** Returns whether a page was added. @returns {Promise<boolean>} */
  async loadMore() {
    const pages = this.#pages;
    if (!pages || pages.isComplete || this.#failure || this.source.signal.aborted) return false;
    return (this.#nextPage ??= pages
      .load()
      .catch((error) => (this.#failure = describe(error)))
      .then(() => {
        this.#nextPage = undefined;
        this.rows.grow(this.selection.entries.length);
        this.#paint();
        return !this.#failure;
      }));
  }

  /** Loads the remaining pages. Returns false if that failed, or if the user has selected something else meanwhile. */
  async loadAll() {
    const { paths, entries } = this.selection;
    const end = entries.length + LOAD_ALL_MAX;
    while (!this.isComplete && entries.length < end) {
      fill(this.#status, `Loading… ${count(entries.length, "item")}`);
      if (!(await this.loadMore()) || paths !== this.selection.paths) return false;
    }
    return true;
  }

  async selectAll() {
    if (await this.loadAll()) this.selection.set(this.selection.entries);
    else this.#paint();
  }

  /** @param {Entry} entry */
  open(entry) {
    if (entry.kind === "file") this.openFile(entry);
    else location.assign(folderUrl(entry.path));
  }

  /** Moves the cursor to an entry, if it is loaded. @param {string} path */
  reveal(path) {
    const index = this.selection.entries.findIndex((entry) => entry.path === path);
    if (index < 0) return;
    this.selection.moveTo(index, false);
    this.rows.focus(index);
  }

  /** @param {Partial<View>} change */
  setView(change) {
    this.view = { ...this.view, ...change };
    localStorage.setItem(VIEW_KEY, `${new URLSearchParams(Object.entries(this.view).map((pair) => pair.map(String)))}`);
    this.#viewport.scrollTop = 0;
    this.rows.grow(this.selection.entries.length);
    return this.reload();
  }

  #paint() {
    const { entries, paths, chosen } = this.selection;
    const total = this.isComplete ? entries.length : this.#pages?.total;
    this.#viewport.ariaRowCount = String(total === undefined ? -1 : total + 1);
    this.#head.paint(this.#isSorted, paths.size, total);
    for (const [index, row] of this.rows.shown) paintRow(row, this.selection, index);
    const amount = total === undefined ? `More than ${count(entries.length, "item")}` : count(total, "item");
    const summary = paths.size > 0 ? `${paths.size.toLocaleString()} selected` : amount;
    fill(this.#status, this.#failure || summary, !this.#isSorted && paths.size === 0 && ", too many to sort");
    // The actions of a selection need the room.
    this.#paintSwitch(this.#pages?.omitted ?? 0).hidden ||= paths.size > 0;
    if (this.#failure) return fill(this.#actions, button("Try again", this.reload));
    const { download, restore, copy, move, remove } = commandsFor(chosen, this);
    fill(
      this.#actions,
      ...menuOf({ download, restore, copy, move, remove }).map(([label, symbol, action]) =>
        button(h("span", "label", label), action, { symbol }),
      ),
      paths.size > 0 && iconButton("Clear selection", "close", () => this.selection.set([])),
    );
  }
}

/** @returns {View} */
function savedView() {
  const saved = new URLSearchParams(localStorage.getItem(VIEW_KEY) ?? "");
  const sort = ["size", "modified"].find((column) => column === saved.get("sort")) ?? "name";
  return { sort, descending: saved.get("descending") === "true", grid: saved.get("grid") === "true" };
}

/** The server's order. @param {Entry} a @param {Entry} b @param {View} view */
function compare(a, b, { sort, descending }) {
  /** @param {Entry} entry */
  const key = (entry) => ({ size: entry.size ?? entry.details?.bytes, modified: entry.mtime_millis })[sort] ?? 0;
  const order = key(a) - key(b) || NATURAL.compare(nameOf(a.path), nameOf(b.path));
  return Number(a.kind === "file") - Number(b.kind === "file") || (descending ? -order : order);
}
