// The clicks, taps and keys of a listing.

import { folderUrl, parentOf } from "../api/paths.js";
import { openMenu } from "../ui/buttons.js";
import { attempt } from "../ui/feedback.js";
import { undoLast } from "./batch.js";
import { commandsFor, menuOf } from "./commands.js";
import { startDrag } from "./drag.js";
import { paste, putOnClipboard } from "./transfer.js";

/** @import { Entry } from "../api/documents.js" */
/** @import { Listing } from "./listing.js" */

/** @param {Event} event @param {string} selector */
const isIn = ({ target }, selector) => target instanceof Element && target.closest(selector) !== null;

/** @param {Listing} listing */
export function listenToPointer(listing) {
  const { element, rows, selection } = listing;
  /**
   * @template {keyof HTMLElementEventMap} Type
   * @param {Type} type @param {(event: HTMLElementEventMap[Type], index: number, entry: Entry) => unknown} handle
   */
  const onRow = (type, handle) =>
    rows.element.addEventListener(type, (event) => {
      const index = rows.indexOf(event.target);
      const entry = selection.entries[index];
      if (entry && !isIn(event, ".menu")) handle(event, index, entry);
    });
  /** A double click on a folder's name ends in the next listing, which must ignore it. */
  let clicked = -1;
  onRow("focusin", (_, index) => (selection.cursor = index));
  onRow("click", (event, index, entry) => {
    if (isIn(event, ".button")) return;
    const [isBox, isToggle] = [isIn(event, ".box"), event.ctrlKey || event.metaKey];
    const isTap = event.pointerType === "touch";
    if (!isBox) event.preventDefault();
    if (!isIn(event, "input")) rows.focus(index, false);
    if (event.shiftKey) selection.extend(index, isBox || isToggle);
    else if (isBox || isToggle || (isTap && selection.paths.size > 0)) selection.toggle(index);
    else if (event.detail > 1 && clicked !== index) return;
    else if (event.detail > 1 || isTap || isIn(event, ".name")) listing.open(entry);
    else selection.only(index);
    clicked = isIn(event, ".name") ? -1 : index;
  });
  onRow("dragstart", (event, _, entry) => startDrag(event, selection.around(entry)));
  element.addEventListener("click", (event) => event.target === rows.viewport && selection.set([]));
  element.addEventListener("contextmenu", (event) => {
    event.preventDefault();
    if (!isIn(event, ".menu")) showMenu(listing, rows.indexOf(event.target), event);
  });
}

/** The menu of a row, or else of the folder. @param {Listing} listing @param {number} index @param {MouseEvent} [point] */
function showMenu(listing, index, point) {
  const { rows, selection, source } = listing;
  const entry = selection.entries[index];
  if (!entry) return openMenu(rows.viewport, source.folderMenu?.() ?? [], point);
  if (!selection.paths.has(entry.path)) selection.only(index);
  rows.focus(index, !point);
  const anchor = rows.shown.get(index)?.querySelector("[aria-haspopup]");
  if (anchor) openMenu(anchor, menuOf(commandsFor(selection.around(entry), listing)), point);
}

/** The keys work wherever the focus is, except in fields, menus and dialogs. @param {Listing} listing */
export function listenToKeys(listing) {
  /** @param {KeyboardEvent} event */
  function onKey(event) {
    if (isIn(event, "input:not([type=checkbox]), select, .tray") || document.querySelector("dialog[open]")) return;
    const action = movementFor(listing, event) || shortcutFor(listing, event);
    if (!action) return;
    event.preventDefault();
    attempt(action);
  }
  addEventListener("keydown", onKey, { signal: listing.source.signal });
}

/** @param {Listing} listing @param {KeyboardEvent} event */
function movementFor(listing, { key, altKey, shiftKey, ctrlKey, metaKey }) {
  const { rows, selection } = listing;
  const step = rows.stepFor(key);
  if (!step || altKey || selection.entries.length === 0) return false;
  return async () => {
    if (key === "End" && !(await listing.loadAll())) return;
    const wanted = selection.cursor < 0 && key !== "End" ? 0 : selection.cursor + step;
    const index = Math.max(0, Math.min(wanted, selection.entries.length - 1));
    if (shiftKey) selection.extend(index, false);
    else selection.moveTo(index, ctrlKey || metaKey);
    rows.focus(index);
  };
}

/** @param {Listing} listing @param {KeyboardEvent} event @returns {false | undefined | (() => unknown)} */
function shortcutFor(listing, event) {
  const { selection, folder, rows } = listing;
  const isOnRow = rows.indexOf(event.target) >= 0;
  const current = isOnRow ? selection.entries.slice(selection.cursor, selection.cursor + 1) : [];
  const entries = selection.paths.size > 0 ? selection.chosen : current;
  const { copy, move, rename, remove } = commandsFor(entries, listing);
  const goUp = folder && (() => location.assign(folderUrl(parentOf(folder.path))));
  const menu = () => showMenu(listing, isOnRow ? selection.cursor : -1);
  const hasText = getSelection()?.type === "Range";
  const modifiers = [(event.ctrlKey || event.metaKey) && "Ctrl", event.altKey && "Alt", event.shiftKey && "Shift"];
  // The position of a key stands in for its letter in layouts without Latin letters.
  const key = /^[^ -~]$/.test(event.key) ? event.code.replace("Key", "") : event.key;
  return {
    " ": isIn(event, ".name") && (() => selection.toggle(selection.cursor)),
    "ctrl+ ": isOnRow && (() => selection.toggle(selection.cursor)),
    escape: selection.paths.size > 0 && (() => selection.set([])),
    delete: remove && remove[2],
    "ctrl+backspace": remove && remove[2],
    f2: rename && rename[2],
    backspace: goUp,
    "alt+arrowup": goUp,
    contextmenu: menu,
    "shift+f10": menu,
    "ctrl+a": () => listing.selectAll(),
    "ctrl+c": copy && !hasText && (() => putOnClipboard({ verb: "copy", entries })),
    "ctrl+x": move && (() => putOnClipboard({ verb: "move", entries })),
    "ctrl+v": folder && (() => paste(folder)),
    "ctrl+z": undoLast,
  }[[...modifiers, key].filter(Boolean).join("+").toLowerCase()];
}
