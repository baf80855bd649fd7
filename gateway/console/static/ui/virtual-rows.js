// Keeps only the visible rows of a long list in the document.

import { h } from "./dom.js";

const ROW_PIXELS = 48;
const SPARE_ROWS = 10;
const PREFETCH_ROWS = 200;

export class VirtualRows {
  element = h("div", { class: "entries", role: "rowgroup" });
  /** @type {Map<number, HTMLElement>} */
  #rows = new Map();
  #length = 0;

  /**
   * @param {HTMLElement} viewport The ancestor that scrolls.
   * @param {(index: number) => HTMLElement} render The row's `.name` element receives the keyboard focus.
   * @param {() => unknown} onNearEnd
   */
  constructor(viewport, render, onNearEnd) {
    this.viewport = viewport;
    this.render = render;
    this.onNearEnd = onNearEnd;
    viewport.addEventListener("scroll", () => this.#draw());
    new ResizeObserver(() => this.#draw()).observe(viewport);
    this.element.addEventListener("keydown", (event) => this.#moveFocus(event));
  }

  /** Adds rows at the end. @param {number} length */
  grow(length) {
    this.#length = length;
    this.element.style.height = `${length * ROW_PIXELS}px`;
    this.#draw();
  }

  /** Renders all rows again, and keeps the scroll position and the focused row. @param {number} length */
  reset(length) {
    const focused = this.#focusedIndex();
    this.#rows.clear();
    this.element.replaceChildren();
    this.grow(length);
    if (focused !== undefined) this.#focus(focused);
  }

  #draw() {
    const { scrollTop, clientHeight } = this.viewport;
    const first = Math.max(0, Math.floor(scrollTop / ROW_PIXELS) - SPARE_ROWS);
    const end = Math.min(this.#length, Math.ceil((scrollTop + clientHeight) / ROW_PIXELS) + SPARE_ROWS);
    for (const [index, row] of this.#rows) {
      if (index >= first && index < end) continue;
      row.remove();
      this.#rows.delete(index);
    }
    for (let index = end - 1; index >= first; index--) {
      if (this.#rows.has(index)) continue;
      const row = this.render(index);
      Object.assign(row.style, { top: `${index * ROW_PIXELS}px`, height: `${ROW_PIXELS}px` });
      this.element.insertBefore(row, this.#rows.get(index + 1) ?? null);
      this.#rows.set(index, row);
    }
    if (end + PREFETCH_ROWS >= this.#length) this.onNearEnd();
  }

  #focusedIndex() {
    return [...this.#rows].find(([, row]) => row.contains(document.activeElement))?.[0];
  }

  /** @param {KeyboardEvent} event */
  #moveFocus(event) {
    const page = Math.floor(this.viewport.clientHeight / ROW_PIXELS);
    const step = { ArrowDown: 1, ArrowUp: -1, PageDown: page, PageUp: -page, Home: -Infinity, End: Infinity }[
      event.key
    ];
    if (!step) return;
    event.preventDefault();
    this.#focus((this.#focusedIndex() ?? 0) + step);
  }

  /** @param {number} wanted */
  #focus(wanted) {
    const index = Math.max(0, Math.min(wanted, this.#length - 1));
    if (!this.#rows.has(index)) {
      this.viewport.scrollTop = index * ROW_PIXELS;
      this.#draw();
    }
    /** @type {HTMLElement | undefined} */ (this.#rows.get(index)?.querySelector(".name"))?.focus();
  }
}
