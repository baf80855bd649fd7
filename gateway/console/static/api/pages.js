// Reads a list from the API one page at a time.

import { get } from "./http.js";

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
   */
  constructor(route, query, signal, keeps = () => true) {
    this.route = route;
    this.query = query;
    this.signal = signal;
    this.keeps = keeps;
  }

  get isComplete() {
    return this.#token === null;
  }

  /** Loads pages until there are `length` items or the list ends. Pages may be empty. Calls must not overlap. */
  async load(length = this.items.length + 1) {
    while (!this.isComplete && this.items.length < length) {
      /** @type {{items: T[], next_page_token: string | null, total?: number | null}} */
      const page = await get(this.route, { ...this.query, page_token: this.#token }, this.signal);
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
