// Shows the progress of a scan of a tree, which takes one request for each part, and lets the user cancel it.

import { get } from "../api/http.js";
import { button } from "./buttons.js";
import { fill, h } from "./dom.js";
import { count } from "./format.js";

/** @import { ScanProgress } from "../api/documents.js" */

/** A shorter scan shows no bar, which would only shift the page. */
const DELAY_MILLIS = 300;

export class Scan {
  #scannedFiles = 0;
  #cancellation = new AbortController();
  #label = h("small", {}, "Scanning…");
  #meter = h("progress", { class: "accent", "aria-label": "Progress of the scan", hidden: true });
  #bar = h(
    "div",
    "card padded row",
    h("div", "grow", this.#label, this.#meter),
    button("Cancel", () => this.cancel()),
  );
  #notice = h("p", { class: "notice warn", tabindex: -1 });
  /** Hidden while the scan has nothing to show. */
  element = h("div", { hidden: true }, this.#bar);

  get isCancelled() {
    return this.#cancellation.signal.aborted;
  }

  cancel() {
    this.#cancellation.abort();
    const hadFocus = this.element.contains(document.activeElement);
    fill(this.#notice, `Cancelled after ${count(this.#scannedFiles, "file")}. The result is incomplete.`);
    fill(this.element, this.#notice);
    // Screen readers announce the element that gets the focus.
    if (hadFocus) this.#notice.focus();
  }

  /** Shows the bar while `work` fetches pages. @param {() => Promise<void>} work */
  async showDuring(work) {
    const timer = setTimeout(() => (this.element.hidden = false), DELAY_MILLIS);
    try {
      await work();
    } finally {
      clearTimeout(timer);
      if (this.#bar.contains(document.activeElement)) this.element.closest("main")?.focus();
      this.element.hidden = !this.isCancelled;
    }
  }

  /**
   * Returns undefined once the scan is cancelled.
   * @template {{progress?: ScanProgress}} Page
   * @param {string} route @param {import("../api/http.js").Query} query @param {AbortSignal} signal
   * @returns {Promise<Page | undefined>}
   */
  async fetchPage(route, query, signal) {
    try {
      /** @type {Page} */
      const page = await get(route, query, AbortSignal.any([signal, this.#cancellation.signal]));
      if (page.progress) this.#advance(page.progress);
      return page;
    } catch (error) {
      if (this.isCancelled) return undefined;
      throw error;
    }
  }

  /** @param {ScanProgress} progress */
  #advance({ scanned_files, total_files }) {
    this.#scannedFiles += scanned_files;
    // The total is an estimate.
    const total = total_files && Math.max(total_files, this.#scannedFiles);
    const amount = total
      ? `${this.#scannedFiles.toLocaleString()} of about ${count(total, "file")}`
      : count(this.#scannedFiles, "file");
    fill(this.#label, `Scanned ${amount}`);
    this.#meter.hidden = !total;
    if (total) this.#meter.value = this.#scannedFiles / total;
  }
}
