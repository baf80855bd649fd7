// Shows and chooses the owner of a bucket: a user, or a group, which the API spells `group:NAME`.

import { loadAll } from "../api/pages.js";
import { fill, h, uniqueId } from "../ui/dom.js";
import { field, input, select } from "../ui/forms.js";

/** @import { Bucket, Entry, Group } from "../api/documents.js" */

const GROUP_PREFIX = "group:";
const GROUP_HELP =
  "Members may list, read, write and delete. To manage, they need a grant. No user’s quota limits the bucket.";

/** Undefined if the owner is a user. @param {string} owner */
export const owningGroup = (owner) => (owner.startsWith(GROUP_PREFIX) ? owner.slice(GROUP_PREFIX.length) : undefined);

/** @param {string} owner */
export const ownerLabel = (owner) => (owningGroup(owner) ? `Group ${owningGroup(owner)}` : owner);

/** For administrators. @param {string} owner */
export function ownerFields(owner) {
  const group = owningGroup(owner);
  /** @type {[string, string][]} */
  const kinds = [
    ["users", "A user"],
    ["groups", "A group"],
  ];
  const kind = select(kinds, group ? "groups" : "users");
  const known = h("datalist", { id: uniqueId() });
  const name = input({ value: group ?? owner, required: true, list: known.id });
  const help = h("small", { role: "status" });
  async function adapt() {
    const route = kind.value;
    fill(help, route === "groups" && GROUP_HELP);
    fill(known);
    /** @type {{name: string}[]} */
    const choices = await loadAll(route).catch(() => []);
    if (kind.value === route) fill(known, ...choices.map((choice) => h("option", { value: choice.name })));
  }
  kind.addEventListener("change", () => {
    name.value = "";
    adapt();
  });
  adapt();
  return {
    fields: [field("Owned by", kind), h("div", "stack tight", field("Owner", name), known, help)],
    value: () => (kind.value === "groups" ? GROUP_PREFIX : "") + name.value.trim(),
  };
}

/** The buckets of the groups that `user`, the caller, belongs to. @param {string} user @param {AbortSignal} signal */
export async function loadGroupBuckets(user, signal) {
  /** @type {Group[]} */
  const groups = await loadAll("groups", {}, signal);
  const owners = groups.filter(({ members }) => members.includes(user)).map(({ name }) => GROUP_PREFIX + name);
  /** @type {Bucket[]} */
  const buckets = owners.length > 0 ? await loadAll("buckets", {}, signal) : [];
  return buckets.filter(({ owner }) => owners.includes(owner));
}

/**
 * The names of the buckets in which a caller who is no administrator counts as the owner: their own, and those of
 * their groups at which they have the right `manage`.
 * @param {Bucket[]} buckets @param {string} user @param {AbortSignal} signal
 */
export async function findOwned(buckets, user, signal) {
  // Of a group's bucket, only the members see the usage.
  const ofGroups = buckets.filter(({ owner, usage_hidden }) => owningGroup(owner) && !usage_hidden);
  /** @type {Entry[]} */
  const entries = ofGroups.length > 0 ? await loadAll("list", { path: "/", details: true }, signal) : [];
  const managed = entries.filter(({ details }) => details?.rights.includes("manage")).map(({ path }) => path);
  const own = buckets.filter(({ owner }) => owner === user);
  return [...own, ...ofGroups.filter(({ name }) => managed.includes(`/${name}`))].map(({ name }) => name);
}
