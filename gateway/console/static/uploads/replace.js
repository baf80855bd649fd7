// Asks whether an upload may replace an existing file.

import { nameOf, parentOf } from "../api/paths.js";
import { consentGroup, fateOf, replacementNotice } from "../files/fate.js";
import { loadLocks, lockStatus, lockWarning, LOOKUP_MILLIS_MAX } from "../files/locks.js";
import { ask } from "../ui/dialogs.js";
import { h } from "../ui/dom.js";
import { checkbox, checkField } from "../ui/forms.js";

/** @import { Operation } from "../files/fate.js" */

/** Parallel uploads ask one after another. */
let lastQuestion = Promise.resolve(false);

/**
 * @param {number} batchSize
 * @param {(path: string) => Operation} remainingWrites What the uploads still write to the bucket of a path.
 * @returns {(path: string, hasConsent?: boolean) => Promise<boolean>} With consent, asks only about a new lock.
 */
export function replacePrompt(batchSize, remainingWrites) {
  /** By consent group. @type {Map<string, boolean>} */
  const answers = new Map();
  /** The last warning about locks, by path. @type {Map<string, string>} */
  const warnings = new Map();
  let skipsAll = false;
  /** @param {string} path */
  async function prompt(path) {
    if (skipsAll) return false;
    const operation = remainingWrites(path);
    const [warning, fate] = await Promise.all([lockWarning([path]), fateOf(path, operation)]);
    if (warning) warnings.set(path, warning.textContent);
    const group = consentGroup(Boolean(warning), fate);
    const earlier = answers.get(group);
    if (earlier !== undefined) return earlier;
    const forAll = checkbox();
    const answer = await ask({
      title: `Replace ${nameOf(path)}?`,
      action: "Replace",
      cancel: "Skip",
      fields: [
        h("p", {}, `${parentOf(path)} already has a file with this name.`),
        replacementNotice(fate, operation),
        warning,
        batchSize > 1 && checkField(forAll, `Do the same for the ${warning ? "locked" : "other"} files`),
      ],
    });
    if (forAll.checked) answers.set(group, answer);
    skipsAll = forAll.checked && !answer && !warning;
    return answer;
  }
  /** @param {string} path */
  async function hasNewLock(path) {
    const locks = await loadLocks(path, AbortSignal.timeout(LOOKUP_MILLIS_MAX)).catch(() => []);
    return !(warnings.get(path) ?? "").startsWith(lockStatus(locks, path));
  }
  return async (path, hasConsent) => {
    if (hasConsent && !(await hasNewLock(path))) return true;
    return (lastQuestion = lastQuestion.then(() => prompt(path)));
  };
}
