// Keeps only the visible rows of a long list in the document. It can also arrange them as tiles, several to a line.

import { h } from "./dom.js";

const ROW_PIXELS = 48;
const TILE_PIXELS = { widthMin: 164, height: 184 };
const SPARE_PIXELS = 360;
const PREFETCH_ROWS = 200;
const CLICK_MILLIS_MAX = 400;

export class VirtualRows {
  element = h("div", { class: "entries", role: "rowgroup" });
  /** The rows in the document, by index. @type {Map<number, HTMLElement>} */
  shown = new Map();
  /** The index after the last row near the viewport. */
  end = 0;
  #length = 0;
  #isTiled = false;
  #columns = 1;
  #linePixels = ROW_PIXELS;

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
  }

  /** Adds rows at the end. @param {number} length */
  grow(length) {
    this.#length = length;
    this.#draw();
  }

  /** Renders all rows again, and keeps the scroll position. @param {number} length @param {boolean} isTiled */
  reset(length, isTiled) {
    this.#isTiled = isTiled;
    this.shown.clear();
    this.element.replaceChildren();
    this.grow(length);
  }

  /** Replacing the rows would lose a click in progress, or close a menu. A dragged row stays `:active` after its drop. */
  async whenIdle() {
    const clickEnd = Date.now() + CLICK_MILLIS_MAX;
    while (this.element.querySelector(Date.now() < clickEnd ? ":active, :popover-open" : ":popover-open"))
      await new Promise(requestAnimationFrame);
  }

  /** The index of the row that contains `target`, or -1. @param {EventTarget | null} target */
  indexOf(target) {
    return [...this.shown].find(([, row]) => target instanceof Node && row.contains(target))?.[0] ?? -1;
  }

  /** The number of rows by which a key moves. @param {string} key */
  stepFor(key) {
    const line = this.#columns;
    const page = line * Math.max(1, Math.floor(this.viewport.clientHeight / this.#linePixels) - 1);
    const side = Number(this.#isTiled);
    const arrows = { ArrowDown: line, ArrowUp: -line, ArrowRight: side, ArrowLeft: -side };
    return { ...arrows, PageDown: page, PageUp: -page, Home: -Infinity, End: Infinity }[key];
  }

  /** @param {number} index */
  focus(index, scrolls = true) {
    if (scrolls && !this.shown.has(index)) {
      this.viewport.scrollTop = Math.floor(index / this.#columns) * this.#linePixels;
      this.#draw();
    }
    const row = this.shown.get(index);
    /** @type {HTMLElement | undefined} */ (row?.querySelector(".name"))?.focus({ preventScroll: true });
    if (scrolls) row?.scrollIntoView({ block: "nearest" });
  }

  #draw() {
    const columns = this.#isTiled ? Math.max(1, Math.floor(this.element.clientWidth / TILE_PIXELS.widthMin)) : 1;
    const height = this.#isTiled ? TILE_PIXELS.height : ROW_PIXELS;
    [this.#columns, this.#linePixels] = [columns, height];
    this.element.style.height = `${Math.ceil(this.#length / columns) * height}px`;
    const { scrollTop, clientHeight } = this.viewport;
    const first = columns * Math.max(0, Math.floor((scrollTop - SPARE_PIXELS) / height));
    this.end = Math.min(this.#length, columns * Math.ceil((scrollTop + clientHeight + SPARE_PIXELS) / height));
    for (const [index, row] of this.shown) {
      if (index >= first && index < this.end) continue;
      row.remove();
      this.shown.delete(index);
    }
    for (let index = this.end - 1; index >= first; index--) {
      const row =
        this.shown.get(index) ?? this.element.insertBefore(this.render(index), this.shown.get(index + 1) ?? null);
      const [top, left] = [`${Math.floor(index / columns) * height}px`, `${((index % columns) * 100) / columns}%`];
      Object.assign(row.style, { top, left, height: `${height}px`, width: `${100 / columns}%` });
      this.shown.set(index, row);
    }
    if (this.end + PREFETCH_ROWS >= this.#length) this.onNearEnd();
  }
}
