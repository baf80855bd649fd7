// A table of one of the API's lists, with its loading, empty and error states.

import { Pages } from "../api/pages.js";
import { button, iconButton } from "./buttons.js";
import { fill, h } from "./dom.js";
import { errorState, loading } from "./feedback.js";

/** @import { Child } from "./dom.js" */
/**
 * Omits some items, and has a switch that shows them.
 * @template T
 * @typedef {object} Filter
 * @property {(item: T) => boolean} keeps
 * @property {(reload: () => unknown) => (omitted: number) => HTMLElement} createSwitch
 * @property {() => Child} empty Shown if all items are omitted.
 */

const ROWS_PER_STEP = 50;

/**
 * @template T
 * @param {object} options
 * @param {string} options.route
 * @param {import("../api/http.js").Query} [options.query]
 * @param {AbortSignal} options.signal
 * @param {boolean} [options.isReversed] Only for a list that comes in one page.
 * @param {Filter<NoInfer<T>>} [options.filter]
 * @param {(items: NoInfer<T>[]) => Promise<NoInfer<T>[]>} [options.extend] Adds data from other routes.
 * @param {Child} options.empty
 * @param {(item: T) => Record<string, Child>} options.cells By column heading.
 * @param {(item: T) => import("./buttons.js").MenuItem[]} [options.actions] An action returns false if it is cancelled.
 */
export function table({ route, query = {}, signal, isReversed, filter, extend, empty, cells, actions }) {
  const element = h("div", { class: "card table", tabindex: 0 }, loading());
  const paintSwitch = filter?.createSwitch(() => show());
  let length = ROWS_PER_STEP;

  /** @param {T} item */
  function row(item) {
    const buttons = actions?.(item).map(([label, symbol, action]) => iconButton(label, symbol, thenReload(action)));
    const data = Object.entries(cells(item)).map(([label, content]) => h("td", { "data-label": label }, content));
    return h("tr", {}, ...data, buttons && h("td", "actions", h("div", "row end grow", ...buttons)));
  }

  /** @param {Pages<T>} pages @returns {Promise<void>} */
  async function show(pages = new Pages(route, query, signal, filter?.keeps)) {
    if (element.contains(document.activeElement)) element.focus({ preventScroll: true });
    let loaded = pages.items;
    try {
      await pages.load(length);
      if (extend) loaded = await extend(loaded);
    } catch (error) {
      return fill(element, errorState(error, show));
    }
    const [first] = loaded;
    const toggle = paintSwitch?.(pages.omitted);
    const footer = toggle && !toggle.hidden && h("div", "padded", toggle);
    if (!first) return fill(element, pages.omitted > 0 ? filter?.empty() : empty, footer);
    const labels = Object.keys(cells(first)).map((label) => h("th", {}, label));
    if (actions) labels.push(h("th", {}, h("span", "visually-hidden", "Actions")));
    const items = isReversed ? loaded.toReversed() : loaded;
    const body = h("tbody", {}, ...items.slice(0, length).map(row));
    const more = button("Show more", () => {
      length += ROWS_PER_STEP;
      show(pages);
      more.disabled = true;
    });
    const hasMore = !pages.isComplete || loaded.length > length;
    fill(
      element,
      h("table", {}, h("thead", {}, h("tr", {}, ...labels)), body),
      hasMore && h("div", "padded", more),
      footer,
    );
  }

  /** @param {() => unknown} action @returns {() => Promise<void>} */
  function thenReload(action) {
    return async () => {
      if ((await action()) !== false) await show();
    };
  }

  show();
  return { element, thenReload };
}
