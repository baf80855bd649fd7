// Creates, lists and revokes share links.

import { send } from "../api/http.js";
import { nameOf } from "../api/paths.js";
import { ask, confirmAction, openDialog } from "../ui/dialogs.js";
import { h } from "../ui/dom.js";
import { badge, emptyState } from "../ui/feedback.js";
import { filters } from "../ui/filters.js";
import { DAY_MILLIS, duration, HOUR_MILLIS } from "../ui/format.js";
import { copyField, field, input, select } from "../ui/forms.js";
import { heading } from "../ui/heading.js";
import { table } from "../ui/table.js";
import { pathLabel } from "./kinds.js";

/** @import { Share } from "../api/documents.js" */

const LIFETIMES = [HOUR_MILLIS, DAY_MILLIS, 7 * DAY_MILLIS, 30 * DAY_MILLIS];

/** @param {{path: string, kind: string}} entry */
export async function share({ path, kind }) {
  const mode = select([
    ["download", "Download the folder"],
    ["upload", "Upload files into the folder"],
  ]);
  /** @type {[number, string][]} */
  const lifetimes = LIFETIMES.map((millis) => [millis, duration(millis)]);
  const lifetime = select([[0, "Default (7 days, or the bucket's limit)"], ...lifetimes], 0);
  const limit = input({ type: "number", min: 1, placeholder: "Unlimited" });
  const limitField = field("Download limit", limit, "A link with a limit shows no preview.");
  mode.addEventListener("change", () => (limitField.hidden = limit.disabled = mode.value === "upload"));
  let secret = "";
  async function submit() {
    const upload = mode.value === "upload";
    const max_downloads = upload || !limit.value ? undefined : Number(limit.value);
    ({ secret } = await send("POST", "shares", {
      path,
      upload,
      max_downloads,
      expires_in_millis: Number(lifetime.value) || undefined,
    }));
  }
  const fields = [kind !== "file" && field("Recipients can", mode), field("Expires after", lifetime), limitField];
  if (!(await ask({ title: `Share ${nameOf(path)}`, action: "Create link", fields, submit }))) return;
  const note = h("p", "muted", "Anyone with this link can use it without an account. It is shown only once.");
  // This origin is known to be reachable, unlike the gateway's own URL behind a proxy or a forwarded port.
  openDialog("Your link is ready", note, copyField("Link", `${location.origin}/s/${secret}`));
}

/** @param {import("../router.js").Context} context */
export function sharesPage({ query, signal }) {
  const user = query.get("user");
  const { element } = table({
    route: "shares",
    query: user ? { user } : { path: query.get("path") || "/" },
    signal,
    empty: emptyState("link", "No share links", "Choose Share on a file or folder to create one."),
    cells: (/** @type {Share} */ link) => ({
      Path: pathLabel(link.path, link.directory ? "directory" : "file"),
      "Created by": link.user,
      Type: link.upload ? badge("Upload", "good") : badge("Download", "accent"),
      Downloads: !link.upload && `${link.downloads}${link.max_downloads ? ` of ${link.max_downloads}` : ""}`,
      Expires: `in ${duration(link.expires_in_millis)}`,
    }),
    actions: (link) => [[`Revoke the link to ${link.path}`, "trash", () => revoke(link)]],
  });
  if (user) return [heading(`Share links of ${user}`, "Links for people without an account."), element];
  return [
    heading("Share links", "Your links, and all links to the paths that you manage."),
    filters(query, { path: ["At or below", input({ placeholder: "/" })] }),
    element,
  ];
}

/** @param {Share} link */
function revoke({ id, path }) {
  return confirmAction("Revoke", `the link to ${nameOf(path)}`, "The link stops working.", () =>
    send("DELETE", `shares/${id}`),
  );
}
