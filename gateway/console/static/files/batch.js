// Changes items one by one, reports the outcome of each, and remembers how to undo the last action.

import { hasStatus } from "../api/http.js";
import { nameOf } from "../api/paths.js";
import { button } from "../ui/buttons.js";
import { ask, openDialog } from "../ui/dialogs.js";
import { h } from "../ui/dom.js";
import { toast, toasts } from "../ui/feedback.js";
import { count, describe } from "../ui/format.js";
import { announceChange, subject } from "./entries.js";
import { lockWarning } from "./locks.js";

/** @typedef {{path: string, created?: string, undo?: false | (() => Promise<unknown>)}} Outcome */

const FAILURES_SHOWN_MAX = 100;

/** @type {Outcome[]} */
let undoable = [];

/**
 * @template {{path: string}} T
 * @param {T[]} items
 * @param {[doing: string, done: string, where?: string]} words
 * @param {(item: T, stop: () => void) => Promise<Omit<Outcome, "path"> | undefined>} change Undefined: skipped.
 */
export async function runBatch(items, [doing, done, where = ""], change) {
  const running = new AbortController();
  const stop = () => running.abort();
  addEventListener("beforeunload", (event) => event.preventDefault(), { signal: running.signal });
  const bar = items.length > 1 && h("progress", { value: 0, max: items.length, "aria-label": "Progress" });
  const text = h("span", "grow", `${doing} ${subject(items)}…`, bar);
  const progress = toasts.appendChild(h("p", "notice accent row", text, bar && button("Stop", stop)));
  /** @type {Outcome[]} */
  const outcomes = [];
  /** @type {[path: string, reason: string][]} */
  const failures = [];
  undoable = [];
  for (const item of items) {
    if (running.signal.aborted) break;
    try {
      const outcome = await change(item, stop);
      if (outcome) outcomes.push({ path: item.path, ...outcome });
    } catch (error) {
      failures.push([item.path, describe(error)]);
      if (hasStatus(error, 0, 401)) stop();
    }
    if (bar) bar.value += 1;
  }
  stop();
  progress.remove();
  const skipped = items.length - outcomes.length - failures.length;
  const summary = [
    outcomes.length > 0 && `${done} ${subject(outcomes)}${where}.`,
    skipped > 0 && `Skipped ${count(skipped, "item")}.`,
  ].filter(Boolean);
  if (failures.length === 0) return finish(summary.join(" "), outcomes);
  announceChange();
  await showFailures(`${count(failures.length, "item")} could not be ${done.toLowerCase()}`, summary, failures);
  if (outcomes.length > 0) finish(summary.join(" "), outcomes);
}

/** Ends an action, and offers to undo it if that is possible for every item. @param {string} text @param {Outcome[]} outcomes */
export function finish(text, outcomes) {
  undoable = outcomes.every((outcome) => outcome.undo) ? outcomes : [];
  toast(text, "good", undoable.length > 0 && button("Undo", undoLast));
  announceChange(outcomes.flatMap(({ created }) => created ?? []));
}

export async function undoLast() {
  const outcomes = undoable;
  if (outcomes.length === 0) return toast("There is nothing to undo.", "accent");
  // A second request during the check must not undo the action twice.
  undoable = [];
  const warning = await lockWarning(outcomes.flatMap(({ path, created }) => [path, created ?? path]));
  if (warning && !(await ask({ title: "Undo the last action?", action: "Undo", fields: [warning] }))) {
    if (undoable.length === 0) undoable = outcomes;
    return;
  }
  return runBatch(outcomes.toReversed(), ["Restoring", "Restored"], async ({ path, undo }) => {
    if (undo) await undo();
    return { created: path };
  });
}

/** @param {string} title @param {unknown[]} summary @param {[path: string, reason: string][]} failures */
function showFailures(title, summary, failures) {
  const rows = failures
    .slice(0, FAILURES_SHOWN_MAX)
    .map(([path, reason]) => h("li", {}, h("strong", {}, nameOf(path)), h("p", "muted", reason)));
  const more = failures.length > rows.length && h("p", "muted", `The list shows the first ${rows.length}.`);
  const dialog = openDialog(title, h("ul", "stack tight", ...rows), more, summary.join(" "));
  return new Promise((resolve) => dialog.addEventListener("close", resolve));
}
