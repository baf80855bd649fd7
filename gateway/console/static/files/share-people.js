// The part of the share dialog that shows and changes the access of users, groups and everyone.

import { setRights } from "../access/grants.js";
import { owningGroup } from "../access/owners.js";
import { PRESETS, presetOf } from "../access/rights.js";
import { get, send } from "../api/http.js";
import { bucketOf } from "../api/paths.js";
import { iconButton } from "../ui/buttons.js";
import { fill, h, uniqueId } from "../ui/dom.js";
import { badge } from "../ui/feedback.js";
import { describe } from "../ui/format.js";
import { field, form, input, select } from "../ui/forms.js";
import { icon } from "../ui/icons.js";
import { publicUrlField } from "./public.js";

/** @import { Bucket, Grant } from "../api/documents.js" */
/** @import { Child } from "../ui/dom.js" */
/** @import { Sharing } from "./shares.js" */

/** @type {[string, string][]} */
const PRESET_OPTIONS = Object.keys(PRESETS).map((name) => [name, name]);

/** @param {import("../ui/icons.js").IconName} symbol @param {Child} name @param {Child} detail @param {Child[]} controls */
export function accessRow(symbol, name, detail, ...controls) {
  const text = h("div", "grow", h("strong", {}, name), h("small", {}, detail));
  return h("li", "row", h("span", "file-icon", icon(symbol)), text, ...controls);
}

/** A bucket cannot move, and its grants end with it. @param {string} path */
const isBucket = (path) => path === `/${bucketOf(path)}`;

/** @param {Sharing} sharing */
export async function peopleSection(sharing) {
  const { path, isFile, bucket, rights, covering, onChange } = sharing;
  const mayManage = rights.includes("manage");
  const list = h("ul", { class: "holders", tabindex: 0, "aria-label": "Who has access" });
  const [publicUrl, failure] = [h("div"), h("p", { class: "notice bad", role: "alert", hidden: true })];

  async function refresh() {
    /** @type {[Promise<Grant[]>, Promise<Grant[]>]} */
    const lists = [covering("grants"), covering("grants", { path, everyone: true })];
    const [named, open] = await Promise.all(lists);
    const grants = [...named.filter(({ everyone, paused }) => !everyone && !paused), ...open];
    const focused = list.contains(document.activeElement) && document.activeElement?.ariaLabel;
    fill(list, bucket && ownerRow(bucket), ...grants.map((grant) => grantRow(grant, path, mayManage && change)));
    if (focused) ([...list.querySelectorAll("select")].find(({ ariaLabel }) => ariaLabel === focused) ?? list).focus();
    publicUrl.hidden = !open.some((grant) => !grant.suspended && grant.rights.includes("read"));
  }

  /** @param {Grant} grant @param {string[]} wanted */
  async function change(grant, wanted) {
    failure.hidden = true;
    /** @param {unknown} error */
    function fail(error) {
      fill(failure, describe(error));
      failure.hidden = false;
    }
    await setRights(grant, wanted).then(onChange, fail);
    await refresh().catch(fail);
  }

  publicUrl.append(publicUrlField(path, isFile));
  await refresh();
  const scope = isBucket(path) ? "" : "A share follows this item when it moves, and pauses while it is deleted. ";
  const note = mayManage
    ? `${scope}Administrators always have access.`
    : "You see only your own access. Sharing with people needs the right to manage.";
  const add = mayManage && addForm(sharing, refresh);
  const title = h("h3", {}, "People and groups");
  return h("section", "stack", title, add, list, failure, publicUrl, h("small", {}, note));
}

/** @param {Bucket} bucket */
function ownerRow({ name, owner }) {
  const group = owningGroup(owner);
  if (group) return accessRow("group", group, `Group · Owns the bucket ${name} · Members are Editors`, "Owner");
  return accessRow("user", owner, `Owns the bucket ${name}`, "Owner");
}

/** @param {Grant} grant @param {string} path @param {false | ((grant: Grant, wanted: string[]) => unknown)} change */
function grantRow(grant, path, change) {
  const { user, group, everyone, suspended, rights } = grant;
  const [name, preset, isInherited] = [user ?? group ?? "Everyone", presetOf(rights), grant.path !== path];
  const facts = [
    group && "Group",
    preset === "Custom" && rights.join(", "),
    isInherited && `From ${grant.path}`,
    !grant.share && !isBucket(grant.path) && "Stays at the path",
  ];
  /** @type {Child[]} */
  const controls = [everyone && (suspended ? badge("Suspended") : badge("Public", "warn")), preset];
  if (change && !isInherited) {
    const holder = group ? `group ${group}` : name;
    const choice = select(preset === "Custom" ? [[preset, preset], ...PRESET_OPTIONS] : PRESET_OPTIONS, preset);
    choice.ariaLabel = `Access of ${holder}`;
    choice.addEventListener("change", () => change(grant, PRESETS[choice.value] ?? rights));
    if (!everyone) controls[1] = choice;
    controls.push(iconButton(`Remove ${holder}`, "close", () => change(grant, [])));
  }
  return accessRow(user ? "user" : group ? "group" : "globe", name, facts.filter(Boolean).join(" · "), ...controls);
}

/** @param {Sharing} sharing @param {() => Promise<void>} refresh */
function addForm({ path, isFile, user, bucket, onChange }, refresh) {
  const kind = select([
    ["user", "A user"],
    ["group", "A group"],
  ]);
  if (!isFile && bucket?.public !== false) kind.append(h("option", { value: "everyone" }, "Everyone"));
  const known = h("datalist", { id: uniqueId() });
  const [name, preset] = [input({ required: true, list: known.id }), select(PRESET_OPTIONS)];
  const warning = h("p", "notice warn", "Anyone can then list and download these files, without a login.");
  async function adapt() {
    const chosen = kind.value;
    name.disabled = preset.disabled = chosen === "everyone";
    warning.hidden = !name.disabled;
    if (name.disabled) return void (preset.value = "Viewer");
    // Only administrators may list all users and groups, so any name can be typed.
    /** @type {{items: {name: string}[]}} */
    const { items } = await get(`${chosen}s`).catch(() => ({ items: [] }));
    const others = items.filter((item) => chosen === "group" || item.name !== user);
    if (kind.value === chosen) fill(known, ...others.map((item) => h("option", { value: item.name })));
  }
  kind.addEventListener("change", adapt);
  adapt();
  const controls = [field("Share with", kind), field("Name", name), field("Access", preset)];
  return form([h("div", "controls", ...controls, h("button", "button primary", "Add")), warning], known, async () => {
    const grantee = { [kind.value]: name.disabled || name.value.trim().toLowerCase() };
    await send("PATCH", "grants", { path, ...grantee, share: !isBucket(path), add: PRESETS[preset.value] });
    name.value = "";
    onChange();
    await refresh();
  });
}
