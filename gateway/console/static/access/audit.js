// The audit log, newest record first.

import { h } from "../ui/dom.js";
import { badge, emptyState } from "../ui/feedback.js";
import { filters } from "../ui/filters.js";
import { date } from "../ui/format.js";
import { input, select } from "../ui/forms.js";
import { heading } from "../ui/heading.js";
import { table } from "../ui/table.js";

/** @param {import("../router.js").Context} context */
export function auditPage({ query, signal }) {
  const form = filters(query, {
    user: ["User", input({ placeholder: "Anyone" })],
    path: ["Path", input({ placeholder: "Everywhere" })],
    action: ["Action", input({ placeholder: "upload, grant, …" })],
    denied: [
      "Outcome",
      select([
        ["", "Any"],
        ["true", "Denied"],
      ]),
    ],
  });
  const empty = emptyState("clock", "No records match", "Remove a filter to see more.");
  const { element } = table({
    route: "audit",
    query: { ...Object.fromEntries(query), limit: 100 },
    signal,
    empty,
    cells,
  });
  return [heading("Audit log", "Changes, logins and denied requests, newest first."), form, element];
}

/** @param {string} main @param {string} detail */
const twoLines = (main, detail) => (main || detail) && h("div", "path", h("div", {}, main), h("small", {}, detail));

/** @param {import("../api/documents.js").AuditRecord} record */
function cells({ time, user, address, access_key_id, action, path, target, detail, outcome }) {
  return {
    Time: h("time", { class: "clip", datetime: time, title: time }, date(Date.parse(time))),
    User: twoLines(user, address),
    Action: h("code", {}, action),
    Object: twoLines(
      [path, target].filter(Boolean).join(" → "),
      access_key_id ? `${detail} with key ${access_key_id}` : detail,
    ),
    Outcome: outcome === "ok" ? badge("OK", "good") : badge("Denied", "bad"),
  };
}
