// Asks whether an upload may replace an existing file.

import { nameOf, parentOf } from "../api/paths.js";
import { bucketsOf, recoveryPlace } from "../files/versioning.js";
import { ask } from "../ui/dialogs.js";
import { h } from "../ui/dom.js";
import { checkbox, checkField } from "../ui/forms.js";

/** Parallel uploads ask one after another. */
let lastQuestion = Promise.resolve(false);

/** @param {number} batchSize @returns {(path: string) => Promise<boolean>} */
export function replacePrompt(batchSize) {
  /** @type {boolean | undefined} */
  let answerForAll;
  /** @param {string} path */
  async function prompt(path) {
    const forAll = checkbox();
    const place = recoveryPlace(await bucketsOf([path]));
    const fate = place ? `moves to ${place}` : "cannot be restored";
    const answer = await ask({
      title: `Replace ${nameOf(path)}?`,
      action: "Replace",
      cancel: "Skip",
      fields: [
        h("p", {}, `${parentOf(path)} already has a file with this name. A replaced file ${fate}.`),
        batchSize > 1 && checkField(forAll, "Do the same for the other files"),
      ],
    });
    if (forAll.checked) answerForAll = answer;
    return answer;
  }
  return (path) => (lastQuestion = lastQuestion.then(() => answerForAll ?? prompt(path)));
}
