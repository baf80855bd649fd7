// A list of files and folders with a selection. It loads further pages as the user scrolls.

import { Pages } from "../api/pages.js";
import { button, iconButton } from "../ui/buttons.js";
import { fill, h } from "../ui/dom.js";
import { errorState, loading } from "../ui/feedback.js";
import { count, describe } from "../ui/format.js";
import { VirtualRows } from "../ui/virtual-rows.js";
import { move, remove } from "./actions.js";
import { loadExposure } from "./public.js";
import { entryRow, headRow } from "./row.js";

/** @import { Entry } from "../api/documents.js" */
/** @import { Query } from "../api/http.js" */

export class Listing {
  #viewport = h("div", { class: "viewport", role: "table", "aria-label": "Files", hidden: true });
  #message = h("div", "stack grow", loading());
  #footer = h("div", "listing-footer row muted");
  #selectAll = h("input", { type: "checkbox", "aria-label": "Select all loaded items" });
  /** @type {Entry[]} */
  #entries = [];
  /** @type {Set<string>} */
  #selected = new Set();
  /** Missing while a request is in progress or has failed. @type {Pages<Entry> | undefined} */
  #idlePages;
  /** @type {(path: string) => import("./public.js").Exposure} */
  #exposureOf = () => ({ read: false, list: false, below: false });
  #isComplete = false;
  #generation = 0;
  #rows = new VirtualRows(
    this.#viewport,
    (index) => this.#row(index),
    () => this.#loadMore(),
  );
  element = h("div", "listing card", this.#viewport, this.#message, this.#footer);

  /** @param {{route: "list" | "search", query: Query, signal: AbortSignal, empty: Node}} source */
  constructor(source) {
    this.source = source;
    this.#viewport.append(headRow(this.#selectAll), this.#rows.element);
    this.#selectAll.addEventListener("change", () => this.#select(this.#selectAll.checked ? this.#entries : []));
    this.reload();
  }

  /** Loads as many entries as before, so that the scroll position stays. */
  reload = async () => {
    const { route, query, signal, empty } = this.source;
    const generation = ++this.#generation;
    /** @type {Pages<Entry>} */
    const pages = new Pages(route, query, signal);
    this.#idlePages = undefined;
    const [failure, exposureOf] = await Promise.all([
      pages.load(this.#entries.length || 1).catch((error) => errorState(error, this.reload)),
      loadExposure(String(query.path || "/"), signal),
    ]);
    // Replacing the rows would lose a click in progress, or close a menu.
    while (this.#rows.element.querySelector(":active, :popover-open")) await new Promise(requestAnimationFrame);
    if (generation !== this.#generation) return;
    this.#exposureOf = exposureOf;
    this.#entries = failure ? [] : pages.items;
    this.#idlePages = failure ? undefined : pages;
    this.#isComplete = pages.isComplete;
    // The server sorts by name, so folders can come first only in a complete list.
    if (pages.isComplete) this.#entries.sort((a, b) => Number(a.kind === "file") - Number(b.kind === "file"));
    this.#viewport.hidden = this.#footer.hidden = this.#entries.length === 0;
    this.#message.hidden = this.#entries.length > 0;
    fill(this.#message, failure || empty);
    this.#select(this.#selection());
  };

  async #loadMore() {
    const pages = this.#idlePages;
    if (!pages || pages.isComplete) return;
    const generation = this.#generation;
    this.#idlePages = undefined;
    try {
      await pages.load();
    } catch (error) {
      return fill(this.#footer, h("span", "grow", describe(error)), button("Try again", this.reload));
    }
    if (generation !== this.#generation) return;
    this.#idlePages = pages;
    this.#isComplete = pages.isComplete;
    this.#rows.grow(this.#entries.length);
    this.#showTotals();
  }

  /** @param {number} index @returns {HTMLElement} */
  #row(index) {
    const entry = /** @type {Entry} */ (this.#entries[index]);
    const onToggle = () => {
      if (!this.#selected.delete(entry.path)) this.#selected.add(entry.path);
      this.#showTotals();
    };
    const showFolder = this.source.route === "search";
    const row = entryRow(entry, {
      selected: this.#selected.has(entry.path),
      showFolder,
      exposure: this.#exposureOf(entry.path),
      onToggle,
      onChange: this.reload,
    });
    row.ariaRowIndex = String(index + 2);
    return row;
  }

  #selection() {
    return this.#entries.filter((entry) => this.#selected.has(entry.path));
  }

  /** @param {Entry[]} entries */
  #select(entries) {
    this.#selected = new Set(entries.filter((entry) => entry.kind !== "bucket").map((entry) => entry.path));
    this.#rows.reset(this.#entries.length);
    this.#showTotals();
  }

  #showTotals() {
    const [total, selected] = [this.#entries.length, this.#selected.size];
    this.#viewport.ariaRowCount = String(this.#isComplete ? total + 1 : -1);
    this.#selectAll.checked = selected === total;
    this.#selectAll.indeterminate = selected > 0 && selected < total;
    if (selected === 0)
      return fill(this.#footer, count(total, "item"), !this.#isComplete && " loaded. Scroll for more.");
    fill(
      this.#footer,
      iconButton("Clear selection", "close", () => this.#select([])),
      `${selected.toLocaleString()} selected`,
      button("Move", () => move(this.#selection()).then(this.reload), { symbol: "move" }),
      button("Delete", () => remove(this.#selection()).then(this.reload), { symbol: "trash" }),
    );
  }
}
