// The part of the share dialog that lists, creates and revokes links.

import { send } from "../api/http.js";
import { nameOf } from "../api/paths.js";
import { iconButton } from "../ui/buttons.js";
import { confirmAction } from "../ui/dialogs.js";
import { fill, h } from "../ui/dom.js";
import { badge } from "../ui/feedback.js";
import { count, DAY_MILLIS, duration, HOUR_MILLIS } from "../ui/format.js";
import { copyField, field, form, input, select } from "../ui/forms.js";
import { accessRow } from "./share-people.js";

/** @import { CreatedShare, Share } from "../api/documents.js" */
/** @import { Sharing } from "./shares.js" */

const DEFAULT_MILLIS = 7 * DAY_MILLIS;
const LIFETIMES = [HOUR_MILLIS, DAY_MILLIS, DEFAULT_MILLIS, 30 * DAY_MILLIS, 365 * DAY_MILLIS];

/** @param {Share} link */
export const linkBadges = ({ upload, has_password }) => [
  upload ? badge("Upload", "good") : badge("Download", "accent"),
  has_password && badge("Password"),
];

/** @param {Share} link */
export function revoke({ id, path }) {
  return confirmAction("Revoke", `the link to ${nameOf(path)}`, "The link stops working.", () =>
    send("DELETE", `shares/${id}`),
  );
}

/** @param {Sharing} sharing */
export async function linksSection(sharing) {
  const { path, covering, onChange } = sharing;
  const list = h("ul", { class: "holders", tabindex: 0, "aria-label": "Links" });
  const result = h("div", { class: "stack tight", hidden: true });
  const section = h("section", { class: "stack", tabindex: -1 }, h("h3", {}, "Links"));

  async function refresh() {
    /** @type {Share[]} */
    const links = await covering("shares");
    fill(list, ...links.map(row));
    list.hidden = links.length === 0;
    result.hidden = !links.some(({ id }) => id === result.dataset.id);
  }

  /** @param {Share} link */
  function row(link) {
    const { upload, downloads, max_downloads, user } = link;
    const facts = [
      link.path !== path && `To ${link.path}`,
      `By ${user}`,
      `expires in ${duration(link.expires_in_millis)}`,
      !upload && (max_downloads ? `${downloads} of ${count(max_downloads, "download")}` : count(downloads, "download")),
    ];
    const remove = iconButton(`Revoke the link to ${link.path}`, "trash", async () => {
      if (!(await revoke(link))) return;
      section.focus();
      onChange();
      await refresh();
    });
    return accessRow("link", h("span", "row tight", ...linkBadges(link)), facts.filter(Boolean).join(" · "), remove);
  }

  /** @param {CreatedShare} link */
  async function onCreated({ id, secret }) {
    // This origin is known to be reachable, unlike the gateway's own URL behind a proxy or a forwarded port.
    const url = copyField("Link", `${location.origin}/s/${secret}`);
    fill(result, url, h("small", {}, "Copy the link now. It is shown only once."));
    [result.dataset.id, result.hidden] = [id, false];
    result.querySelector("button")?.focus();
    onChange();
    await refresh();
  }

  await refresh();
  section.append(createForm(sharing, onCreated), result, list);
  return section;
}

/** @param {Sharing} sharing @param {(link: CreatedShare) => unknown} onCreated */
function createForm({ path, isFile, rights, bucket }, onCreated) {
  if (bucket?.links === false) return h("small", {}, `The bucket ${bucket.name} forbids links.`);
  const mode = select([]);
  if (rights.includes("read") && (isFile || rights.includes("list")))
    mode.append(h("option", { value: "download" }, "Download"));
  if (rights.includes("write") && !isFile) mode.append(h("option", { value: "upload" }, "Upload"));
  if (mode.length === 0) return h("small", {}, "Your rights do not allow a link here.");
  const longest = bucket?.link_max_age_millis;
  const lifetimes = longest ? [...LIFETIMES.filter((millis) => millis < longest), longest] : LIFETIMES;
  const lifetime = select(
    lifetimes.map((millis) => [millis, duration(millis)]),
    Math.min(DEFAULT_MILLIS, longest ?? Infinity),
  );
  const limit = input({ type: "number", min: 1, placeholder: "Unlimited" });
  const password = input({ type: "password", autocomplete: "new-password", minlength: 8, placeholder: "None" });
  const help = h("small", "grow");
  function adapt() {
    limit.disabled = mode.value === "upload";
    const usage = limit.disabled ? "Recipients can add files, but see none." : "Recipients need no account.";
    const counting = !limit.disabled && limit.value && " Each file or archive counts, and there is no preview.";
    fill(help, usage, counting, " A move ends the link.");
  }
  for (const control of [mode, limit]) control.addEventListener("input", adapt);
  adapt();
  const controls = [
    !isFile && field("Recipients can", mode),
    field("Expires after", lifetime),
    field("Download limit", limit),
    field("Password", password),
  ];
  const buttons = h("div", "row", help, h("button", "button", "Create link"));
  return form([h("div", "filters", ...controls)], buttons, async () => {
    const upload = mode.value === "upload";
    const max_downloads = upload || !limit.value ? undefined : Number(limit.value);
    const terms = { upload, max_downloads, password: password.value || undefined };
    await onCreated(await send("POST", "shares", { path, expires_in_millis: Number(lifetime.value), ...terms }));
  });
}
