// Buttons and pop-up menus. A failed action is shown as a toast.

import { h } from "./dom.js";
import { attempt, toast } from "./feedback.js";
import { icon } from "./icons.js";

/** @import { IconName } from "./icons.js" */
/** @typedef {[label: string, symbol: IconName, action: () => unknown]} MenuItem */

/** @param {string | Node} label @param {() => unknown} action @param {{symbol?: IconName, style?: string}} options */
export function button(label, action, { symbol, style = "" } = {}) {
  const attributes = { type: "button", class: `button ${style}`, onclick: () => attempt(action) };
  return h("button", attributes, symbol && icon(symbol), label);
}

/** @param {string} label @param {() => unknown} action */
export const createButton = (label, action) => button(label, action, { symbol: "plus", style: "primary" });

/** @param {string} label @param {IconName} symbol @param {() => unknown} action */
export function iconButton(label, symbol, action, style = "") {
  const element = button("", action, { symbol, style: `quiet ${style}` });
  element.title = element.ariaLabel = label;
  return element;
}

/** @param {string} label @param {() => MenuItem[]} items */
export function menuButton(label, items) {
  const element = iconButton(label, "more", () => openMenu(element, items()));
  element.ariaHasPopup = "menu";
  return element;
}

/** @param {Element} anchor @param {MenuItem[]} items @param {MouseEvent} [point] For a context menu. @returns {void} */
export function openMenu(anchor, items, point) {
  if (items.length === 0) return toast("Your rights allow no action here.", "accent");
  const choices = items.map(([label, symbol, action]) => {
    const onclick = () => {
      menu.hidePopover();
      attempt(action);
    };
    return h("button", { class: "row", role: "menuitem", onclick }, icon(symbol), label);
  });
  const menu = h("div", { class: "menu", role: "menu", popover: "auto" }, ...choices);
  menu.addEventListener("toggle", () => menu.matches(":popover-open") || menu.remove());
  menu.addEventListener("keydown", (event) => {
    event.stopPropagation();
    if (event.key === "Tab") menu.hidePopover();
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!step) return;
    event.preventDefault();
    choices.at((choices.findIndex((choice) => choice === event.target) + step) % choices.length)?.focus();
  });
  anchor.after(menu);
  menu.showPopover();
  const { right, top, bottom } = anchor.getBoundingClientRect();
  const fitsBelow = bottom + menu.offsetHeight + 8 < innerHeight;
  menu.style.left = `${Math.max(8, right - menu.offsetWidth)}px`;
  menu.style.top = `${fitsBelow ? bottom + 4 : Math.max(8, top - menu.offsetHeight - 4)}px`;
  if (point) {
    // Releasing the mouse button outside the menu would close it, so it opens under the pointer.
    menu.style.left = `${Math.max(0, Math.min(point.clientX - 6, innerWidth - menu.offsetWidth))}px`;
    menu.style.top = `${Math.max(0, Math.min(point.clientY - 6, innerHeight - menu.offsetHeight))}px`;
  }
  choices[0]?.focus();
}
