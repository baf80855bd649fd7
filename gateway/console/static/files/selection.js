// The selected entries of a listing, and the cursor, which is the row with the keyboard focus.

import { parentOf } from "../api/paths.js";

/** @import { Entry } from "../api/documents.js" */

export class Selection {
  /** All loaded entries. @type {Entry[]} */
  entries = [];
  /** Each change creates a new set. @type {Set<string>} */
  paths = new Set();
  cursor = -1;
  /** The fixed end of a range. */
  #anchor = -1;
  /** After a plain click the selection follows the arrow keys. After a toggle it stays, so that more can be added. */
  #follows = false;

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.onChange = onChange;
  }

  /** The selected entries, without those inside a selected folder, which a search can find too. */
  get chosen() {
    /** @param {string} path @returns {boolean} */
    const isCovered = (path) => path !== "/" && (this.paths.has(path) || isCovered(parentOf(path)));
    return this.entries.filter(({ path }) => this.paths.has(path) && !isCovered(parentOf(path)));
  }

  /** The entries for an action on one row: the selection if the row belongs to it. @param {Entry} entry */
  around(entry) {
    return this.paths.has(entry.path) ? this.chosen : [entry];
  }

  /** @param {Entry[]} entries */
  set(entries) {
    this.paths = new Set(entries.filter(({ kind }) => kind !== "bucket").map(({ path }) => path));
    this.#follows = false;
    if (entries.length === 0) this.#anchor = -1;
    this.onChange();
  }

  /**
   * Replaces the entries after a reload. The cursor, and the selection if there is one, move to the `wanted` paths.
   * Returns whether any of those is listed.
   * @param {Entry[]} entries @param {Set<string>} wanted
   */
  reset(entries, wanted) {
    /** @param {number} index */
    const follow = (index) => entries.findIndex(({ path }) => path === this.entries[index]?.path);
    const [first, cursor, follows] = [
      entries.findIndex(({ path }) => wanted.has(path)),
      follow(this.cursor),
      this.#follows,
    ];
    const paths = first < 0 || this.paths.size === 0 ? this.paths : wanted;
    this.#anchor = first < 0 ? follow(this.#anchor) : first;
    this.cursor = [first, cursor].find((index) => index >= 0) ?? Math.min(this.cursor, entries.length - 1);
    this.entries = entries;
    this.set(entries.filter(({ path }) => paths.has(path)));
    this.#follows = this.paths.size === 1 && (follows || first >= 0);
    return first >= 0;
  }

  /** @param {number} index */
  only(index) {
    this.cursor = this.#anchor = index;
    this.set(this.entries.slice(index, index + 1));
    this.#follows = true;
  }

  /** @param {number} index */
  toggle(index) {
    this.cursor = this.#anchor = index;
    this.set(this.entries.filter(({ path }, at) => this.paths.has(path) !== (at === index)));
  }

  /** Selects the range up to `index`. @param {number} index @param {boolean} keepsOthers */
  extend(index, keepsOthers) {
    if (this.#anchor < 0) this.#anchor = Math.max(this.cursor, 0);
    const [first, last] = [Math.min(this.#anchor, index), Math.max(this.#anchor, index)];
    this.cursor = index;
    this.set(
      this.entries.filter(({ path }, at) => (at >= first && at <= last) || (keepsOthers && this.paths.has(path))),
    );
  }

  /** @param {number} index @param {boolean} keepsSelection */
  moveTo(index, keepsSelection) {
    if (this.#follows && !keepsSelection) return this.only(index);
    this.cursor = this.#anchor = index;
    this.paths = new Set(this.paths);
    this.onChange();
  }
}
