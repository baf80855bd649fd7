// Reads a list from the API one page at a time.

import { get } from "./http.js";

/** @import { ScanProgress } from "./documents.js" */
/**
 * @template T
 * @typedef {{items: T[], next_page_token: string | null, total?: number | null, progress?: ScanProgress}} Page
 */

/** @template T */
export class Pages {
  /** @type {T[]} */
  items = [];
  /** The number of loaded items that `keeps` has rejected. */
  omitted = 0;
  /** The number of items on all pages without `omitted`, if the server reports it. @type {number | undefined} */
  total;
  /** Null after the last page. @type {string | null} */
  #token = "";

  /**
   * @param {string} route @param {import("./http.js").Query} query @param {AbortSignal} signal
   * @param {(item: NoInfer<T>) => boolean} keeps
   * @param {import("../ui/scan.js").Scan} [scan] Shows the progress. If the user cancels it, the list ends early.
   */
  constructor(route, query, signal, keeps = () => true, scan = undefined) {
    this.route = route;
    this.query = query;
    this.signal = signal;
    this.keeps = keeps;
    this.scan = scan;
  }

  get isComplete() {
    return this.#token === null;
  }

  /** Loads pages until there are `length` items or the list ends. Pages may be empty. Calls must not overlap. */
  load(length = this.items.length + 1) {
    return this.scan ? this.scan.showDuring(() => this.#load(length)) : this.#load(length);
  }

  /** @param {number} length */
  async #load(length) {
    while (!this.isComplete && this.items.length < length) {
      const query = { ...this.query, page_token: this.#token };
      /** @type {Page<T> | undefined} */
      const fetched = await (this.scan
        ? this.scan.fetchPage(this.route, query, this.signal)
        : get(this.route, query, this.signal));
      const page = fetched ?? { items: [], next_page_token: null };
      const kept = page.items.filter(this.keeps);
      this.items.push(...kept);
      this.omitted += page.items.length - kept.length;
      this.total = typeof page.total === "number" ? page.total - this.omitted : undefined;
      this.#token = page.next_page_token;
    }
  }
}

/**
 * Loads all pages of a list.
 * @template T @param {string} route @param {import("./http.js").Query} query @returns {Promise<T[]>}
 */
export async function loadAll(route, query = {}, signal = new AbortController().signal) {
  /** @type {Pages<T>} */
  const pages = new Pages(route, query, signal);
  await pages.load(Infinity);
  return pages.items;
}
