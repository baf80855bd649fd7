// Removes a user after showing what ends with the account (P14), and hands buckets and files over to an heir.

import { get, send } from "../api/http.js";
import { loadAll } from "../api/pages.js";
import { accessRow } from "../files/share-people.js";
import { button } from "../ui/buttons.js";
import { ask, openDialog } from "../ui/dialogs.js";
import { fill, h } from "../ui/dom.js";
import { loading, toast } from "../ui/feedback.js";
import { bytes, capitalize, count, date, describe } from "../ui/format.js";
import { field, form, select } from "../ui/forms.js";
import { holder } from "./grants.js";

/** @import { AccessKey, EndedMount, Grant, RemovalRefusal, Store, User, UserRemoval } from "../api/documents.js" */

/** The owner of the files of all removed users without an heir. */
export const REMOVED = "(removed)";

/** @param {string} leaver @param {string} none The label of the first option, which has no value. */
async function heirSelect(leaver, none) {
  /** @type {User[]} */
  const users = await loadAll("users");
  const element = select([["", none]]);
  for (const { name, enabled } of users.filter(({ name }) => name !== leaver))
    element.append(h("option", { value: name }, enabled ? name : `${name} (disabled)`));
  return element;
}

/** @param {string} name @returns {Promise<boolean>} Whether the user was removed. */
export async function removeUser(name) {
  const route = `users/${name}/removal`;
  const heir = await heirSelect(name, "Nobody");
  const verdict = h("div", { role: "status" });
  const effects = h("div", "stack");
  const confirm = h("button", "button danger", "Remove");
  let latest = new AbortController();

  /** The button works only while the dialog shows the effects for the chosen heir. */
  async function preview() {
    latest.abort();
    const { signal } = (latest = new AbortController());
    confirm.disabled = true;
    fill(verdict);
    fill(effects, loading());
    try {
      /** @type {UserRemoval} */
      const plan = await get(route, { give_to: heir.value }, signal);
      if (signal.aborted) return;
      fill(verdict, plan.refusal ? refusalNotice(plan.refusal) : h("p", {}, describeOutcome(plan)));
      fill(effects, ...listEffects(plan));
      confirm.disabled = !!plan.refusal;
    } catch (error) {
      if (signal.aborted) return;
      fill(verdict, h("p", "notice bad", describe(error)));
      fill(effects, h("div", "row", button("Try again", retry)));
    }
  }

  function retry() {
    heir.focus();
    return preview();
  }

  async function submit() {
    const give_to = heir.value;
    await (give_to ? send("POST", route, { give_to }) : send("DELETE", `users/${name}`));
    dialog.close("removed");
    toast(give_to ? `Removed ${name}. Their buckets and files belong to ${give_to}.` : `Removed ${name}.`);
  }

  const help = "The heir gets the buckets and files, but no key, link or grant.";
  const buttons = h(
    "div",
    "row end",
    button("Cancel", () => dialog.close()),
    confirm,
  );
  const dialog = openDialog(`Remove ${name}?`, form([field("Heir", heir, help), verdict, effects], buttons, submit));
  dialog.classList.add("medium");
  heir.addEventListener("change", preview);
  preview();
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue === "removed")));
}

/** @param {RemovalRefusal} refusal */
function refusalNotice({ code, message, hint }) {
  const remedy = code === "E_USER_OWNS_BUCKETS" ? "choose an heir, or delete the buckets first" : hint;
  const sentences = [message, remedy].filter(Boolean).map((text) => capitalize(text).replace(/\.?$/, "."));
  return h("p", "notice warn", sentences.join(" "));
}

/** @param {UserRemoval} plan */
function describeOutcome({ name, give_to }) {
  const files = give_to ? `Their buckets and files go to ${give_to}.` : `Their files get the owner ${REMOVED}.`;
  return `This removes ${name}, and cannot be undone. ${files}`;
}

/** @param {UserRemoval} plan */
function listEffects(plan) {
  const ended = [
    accessRow("logout", "All logins", "With their uploads and downloads"),
    ...plan.keys.map(keyRow),
    ...plan.links.map(({ upload, id, path }) => accessRow("link", `${upload ? "Upload" : "Share"} link ${id}`, path)),
    ...plan.mounts.map(mountRow),
    ...plan.grants.map(grantRow),
    ...plan.groups.map((group) => accessRow("group", `Membership of the group ${group}`, "")),
  ];
  const owned = [
    ...plan.buckets.map(({ name, bucket_used_bytes, snapshot_count }) =>
      accessRow("bucket", `Bucket ${name}`, `${bytes(bucket_used_bytes)} · ${count(snapshot_count, "snapshot")}`),
    ),
    ...plan.stores.map((store) => storeRow("Key-value store", store)),
    ...plan.dropped_stores.map((store) => storeRow("Dropped key-value store", store)),
    accessRow("file", "Files in other buckets", `All that ${plan.name} has written`),
  ];
  return [
    section("Ends", ended),
    section(plan.give_to ? `Goes to ${plan.give_to}` : `Owned by ${plan.name}`, owned),
    section("Stays", plan.kept_grants.map(grantRow)),
  ];
}

/** @param {string} title @param {HTMLElement[]} rows */
function section(title, rows) {
  const list = h("ul", { class: "holders", tabindex: 0, "aria-label": title }, ...rows);
  return rows.length > 0 && h("section", "stack tight", h("h3", {}, title), list);
}

/** @param {AccessKey} key */
function keyRow({ access_key_id, name, path, rights, last_used_millis }) {
  const used = last_used_millis ? ` · Last used ${date(last_used_millis)}` : "";
  const title = `Access key ${access_key_id}${name && ` (${name})`}`;
  return accessRow("key", title, `${rights.join(", ")} at ${path}${used}`);
}

/** @param {EndedMount} mount */
function mountRow({ webdav, path, host, directory, lock_count, staged_bytes }) {
  if (webdav) return accessRow("edit", "WebDAV lock", path);
  const detail = `${path} · ${count(lock_count, "lock")} · ${bytes(staged_bytes)} not yet saved`;
  return accessRow("server", `Mount ${host}:${directory}`, detail);
}

/** @param {Grant} grant */
const grantRow = (grant) =>
  accessRow("shield", `Grant to ${holder(grant)}`, `${grant.rights.join(", ")} at ${grant.path}`);

/** @param {string} kind @param {Store} store */
const storeRow = (kind, store) =>
  accessRow(
    "database",
    `${kind} ${store.name}`,
    store.usage_known && `${bytes(store.bytes)} · ${count(store.keys, "key")}`,
  );

/** Gives an heir the files of all users who were removed without one. Returns false if the user cancels. */
export async function handOverOwnerless() {
  const heir = await heirSelect(REMOVED, "Choose a user");
  heir.required = true;
  const text = "The heir becomes the owner of these files in all buckets, and gets no access. This cannot be undone.";
  return ask({
    title: "Hand over the files of removed users?",
    action: "Hand over",
    fields: [h("p", {}, text), field("Heir", heir)],
    submit: () => send("POST", `users/${REMOVED}/removal`, { give_to: heir.value }),
  });
}
