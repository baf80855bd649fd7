// Copies and moves entries into a folder. Nothing is replaced without consent.

import { hasCode, send } from "../api/http.js";
import { bucketOf, contains, join, nameOf, parentOf, stemOf } from "../api/paths.js";
import { button } from "../ui/buttons.js";
import { ask, openDialog } from "../ui/dialogs.js";
import { h } from "../ui/dom.js";
import { facts } from "../ui/facts.js";
import { toast } from "../ui/feedback.js";
import { bytes, capitalize, date } from "../ui/format.js";
import { checkbox, checkField } from "../ui/forms.js";
import { runBatch } from "./batch.js";
import { bucketsOf } from "./buckets.js";
import { can, statIfPresent, subject } from "./entries.js";
import { consentGroup, fateOf, placeOf, replacementNotice } from "./fate.js";
import { lockWarning } from "./locks.js";
import { prepareUndelete } from "./undelete.js";
import { warningFor } from "./warnings.js";

/** @import { Entry, Fate } from "../api/documents.js" */
/** @import { Item } from "./entries.js" */
/** @import { Operation } from "./fate.js" */
/** @typedef {{entry: Entry, fate: Fate, operation: Operation}} Replaceable */
/** @typedef {{verb: "copy" | "move", entries: Entry[]}} Transfer */

const NUMBERED_NAMES_MAX = 1000;

/** The entries that the user has copied or cut. @type {Transfer | undefined} */
export let clipboard;

/** Tells why the folder cannot be the target, or returns false. @param {Transfer} transfer @param {Item} folder */
export function refusal({ verb, entries }, folder) {
  if (folder.path === "/") return "Choose a bucket or a folder.";
  if (entries.some(({ path }) => contains(path, folder.path))) return `You cannot ${verb} a folder into itself.`;
  if (!can(folder, "write")) return `You cannot add files to ${nameOf(folder.path)}.`;
  const isThere = verb === "move" && entries.every(({ path }) => parentOf(path) === folder.path);
  return isThere && `${subject(entries)} ${entries[1] ? "are" : "is"} already in this folder.`;
}

/** @param {Transfer} transfer */
export function putOnClipboard(transfer) {
  clipboard = transfer;
  toast(`Open a folder and paste to ${transfer.verb} ${subject(transfer.entries)} there.`, "accent");
}

/** @param {Item} folder */
export async function paste(folder) {
  const pasted = clipboard;
  if (pasted && (await confirmTransfer(pasted, folder)) && pasted.verb === "move" && clipboard === pasted)
    clipboard = undefined;
}

/** Asks first only if a move affects locks, links or grants. Returns whether it ran. @param {Transfer} transfer @param {Item} folder */
export async function confirmTransfer(transfer, folder) {
  const reason = refusal(transfer, folder);
  if (reason) throw new Error(reason);
  const warning = transfer.verb === "move" && (await warningFor("move", transfer.entries));
  const title = `Move ${subject(transfer.entries)} to ${nameOf(folder.path)}?`;
  if (warning && !(await ask({ title, action: "Move", fields: [warning] }))) return false;
  await runTransfer(transfer, folder);
  return true;
}

/** @param {Transfer} transfer @param {Item} folder */
export async function runTransfer({ verb, entries }, folder) {
  const buckets = await bucketsOf([folder.path]);
  const decide = conflictPrompt(verb, entries.length);
  const [doing, done] = verb === "move" ? ["Moving", "Moved"] : ["Copying", "Copied"];
  await runBatch(entries, [doing, done, ` to ${nameOf(folder.path)}`], async (entry, stop) => {
    const { path, kind } = entry;
    const [name, stem] = [nameOf(path), stemOf(nameOf(path), kind)];
    const isDuplicate = parentOf(path) === folder.path;
    if (isDuplicate && verb === "move") return undefined;
    const between_buckets = verb === "move" ? bucketOf(path) !== bucketOf(folder.path) : undefined;
    /** @param {string} from @param {string} to */
    const run = (from, to, replace = false) => send("POST", verb, { from, to, replace, between_buckets });
    const isReversible = verb === "move" && can(entry, "write") && can(folder, "read", "delete");
    for (let number = isDuplicate ? 2 : 1; number <= NUMBERED_NAMES_MAX; number++) {
      const to = join(folder.path, number === 1 ? name : `${stem} (${number})${name.slice(stem.length)}`);
      try {
        await run(path, to);
        return { created: to, undo: isReversible && (() => run(to, path)) };
      } catch (error) {
        if (!hasCode(error, "E_EXISTS")) throw error;
      }
      if (number > 1) continue;
      const existing = await statIfPresent(to);
      // A move within a bucket is one step, which cannot merge folders.
      const canReplace = existing?.kind === kind && (kind === "file" || between_buckets !== false);
      const operation = remainingWrites({ verb, entries }, entry, folder);
      const replaceable = canReplace ? { entry: existing, fate: await fateOf(to, operation), operation } : undefined;
      const choice = await decide(entry, replaceable);
      if (choice === "Keep both") continue;
      if (!choice) stop();
      if (!choice || choice === "Skip") return undefined;
      const restore =
        isReversible &&
        existing?.kind === "file" &&
        placeOf(replaceable?.fate ?? "unknown") !== undefined &&
        (await prepareUndelete(existing, buckets[0], existing.version ?? undefined));
      await run(path, to, true);
      return { created: to, undo: restore && (() => run(to, path).then(restore)) };
    }
    throw new Error(`${nameOf(folder.path)} has too many copies of it.`);
  });
}

/**
 * What the transfer still writes, from `next` on. A move within a bucket writes nothing.
 * @param {Transfer} transfer @param {Entry} next @param {Item} folder @returns {Operation}
 */
function remainingWrites({ verb, entries }, next, folder) {
  const rest = entries.slice(entries.indexOf(next));
  const written = rest.filter(({ path }) => verb === "copy" || bucketOf(path) !== bucketOf(folder.path));
  return {
    several: next.kind !== "file",
    bytes: written.reduce((sum, { size, details }) => sum + (size ?? details?.bytes ?? 0), 0),
    files: written.reduce((sum, { details }) => sum + (details?.files ?? 1), 0),
  };
}

/**
 * The prompt resolves to the label of the chosen button, or to "" if the user closes it.
 * @param {string} verb @param {number} batchSize
 */
function conflictPrompt(verb, batchSize) {
  /** By consent group. @type {Map<string, string>} */
  const answers = new Map();
  /** A choice that replaces nothing applies to every group. */
  let harmless = "";
  /** @param {string} label @param {Entry} entry */
  const fact = (label, { size, details, mtime_millis }) => [
    label,
    `${bytes(size ?? details?.bytes ?? 0)} · ${date(mtime_millis)}`,
  ];
  /** @param {Entry} entry @param {Replaceable} [replaceable] */
  return async (entry, replaceable) => {
    const isFile = entry.kind === "file";
    const choices = ["Skip", ...(replaceable ? [isFile ? "Replace" : "Merge"] : []), "Keep both"];
    if (harmless) return harmless;
    const warning = replaceable && (await lockWarning([replaceable.entry.path]));
    const group = consentGroup(Boolean(warning), replaceable?.fate ?? "unknown");
    const answer = answers.get(group) ?? "";
    if (choices.includes(answer)) return answer;
    const forAll = checkbox();
    const effect = replaceable && !isFile && "A merge replaces the files that have the same name.";
    const buttons = choices.map((label) =>
      button(label, () => dialog.close(label), { style: label === "Keep both" ? "primary" : "" }),
    );
    const dialog = openDialog(
      `${capitalize(verb)} ${nameOf(entry.path)}?`,
      h("p", {}, "The folder already contains an item with this name. ", effect),
      replaceable && replacementNotice(replaceable.fate, replaceable.operation),
      replaceable && facts([fact("Existing", replaceable.entry), fact("New", entry)]),
      warning,
      batchSize > 1 && checkField(forAll, `Do the same for the ${warning ? "locked" : "other"} items`),
      h("div", "row end", ...buttons),
    );
    buttons.at(-1)?.focus();
    await new Promise((resolve) => dialog.addEventListener("close", resolve));
    if (forAll.checked) answers.set(group, dialog.returnValue);
    if (forAll.checked && !warning && ["Skip", "Keep both"].includes(dialog.returnValue)) harmless = dialog.returnValue;
    return dialog.returnValue;
  };
}
