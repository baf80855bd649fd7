// Shows who causes the load, and keeps it current. The server sorts the rows, because it returns only the busiest.

import { get, queryString } from "../api/http.js";
import { fill, h, patch } from "../ui/dom.js";
import { emptyState, loading } from "../ui/feedback.js";
import { bytes, capitalize, describe } from "../ui/format.js";
import { checkbox, checkField, field, select } from "../ui/forms.js";
import { heading } from "../ui/heading.js";
import { statusTable } from "./status-table.js";

/** @import { Activity, ActivityRates, ActivityRow } from "../api/documents.js" */
/** @import { Child } from "../ui/dom.js" */
/** @typedef {ActivityRates & {label: Child, user?: string | null}} Row */

const POLL_MILLIS = 2000;
const TIMEOUT_MILLIS = 20_000;
const ROWS_MAX = 100;

/** @type {[string, string][]} */
const GROUPINGS = [
  ["user", "User"],
  ["client", "Client"],
  ["mount", "Mount"],
  ["bucket", "Bucket"],
];
/** @type {[string, string][]} */
const ORDERS = [
  ["bytes", "All bytes"],
  ["requests", "Requests"],
  ["read", "Read"],
  ["written", "Written"],
];
/** @type {[string, (rates: ActivityRates) => string][]} */
const RATES = [
  ["Requests", (rates) => `${rates.requests_per_second.toLocaleString(undefined, { maximumFractionDigits: 1 })}/s`],
  ["Read", (rates) => `${bytes(rates.read_bytes_per_second)}/s`],
  ["Written", (rates) => `${bytes(rates.written_bytes_per_second)}/s`],
];
/** @type {Record<string, string>} */
const UNATTRIBUTED = { mount: "Clients that are not mounts", bucket: "Requests without a bucket" };

/** @param {import("../router.js").Context} context */
export function activityPage({ query, isAdmin, signal }) {
  const by = select(GROUPINGS, query.get("by") ?? "");
  const sort = select(ORDERS, query.get("sort") ?? "");
  const refreshes = checkbox(true);
  const notices = h("div", { class: "stack tight", role: "status" });
  const body = h("div", "stack", loading());
  let latest = new AbortController();
  let timer = 0;

  function schedule() {
    clearTimeout(timer);
    if (refreshes.checked && !signal.aborted)
      timer = setTimeout(() => (document.hidden ? schedule() : load()), POLL_MILLIS);
  }

  async function load() {
    clearTimeout(timer);
    latest.abort();
    const own = (latest = new AbortController());
    const ended = AbortSignal.any([signal, own.signal, AbortSignal.timeout(TIMEOUT_MILLIS)]);
    try {
      /** @type {Activity} */
      const activity = await get("activity", { by: by.value, sort: sort.value, limit: ROWS_MAX }, ended);
      // `patch` leaves unchanged notices alone, which screen readers would announce again.
      patch(notices, h("div", {}, ...activity.uncounted_servers.map(uncountedNotice)));
      patch(body, h("div", {}, totals(activity), rowTable(activity)));
      body.classList.remove("stale");
    } catch (error) {
      if (own.signal.aborted) return;
      patch(notices, h("div", {}, h("p", "notice bad", `${describe(error)} This page is out of date.`)));
      if (body.querySelector("[aria-busy]")) fill(body);
      body.classList.add("stale");
    }
    schedule();
  }

  function choose() {
    // The router would render the page again, and take the focus from the control.
    history.replaceState(null, "", `#/activity${queryString({ by: by.value, sort: sort.value })}`);
    load();
  }
  by.addEventListener("change", choose);
  sort.addEventListener("change", choose);
  refreshes.addEventListener("change", () => (refreshes.checked ? load() : schedule()));
  load();
  return [
    heading(
      "Activity",
      isAdmin ? "Who causes the load." : "The load that you cause.",
      checkField(refreshes, "Refresh"),
    ),
    h("div", "filters", field("Group by", by), field("Sort by", sort)),
    notices,
    body,
  ];
}

/** @param {string} reason */
const uncountedNotice = (reason) => h("p", "notice warn", `Not counted: ${reason}.`);

/** @param {Activity} activity */
function totals({ total }) {
  const figures = RATES.map(([label, format]) =>
    h("div", "card padded", h("small", {}, label), h("strong", {}, format(total))),
  );
  return h("div", "figures", ...figures);
}

/** @param {string} name @param {string} detail */
const twoLines = (name, detail) => h("div", "path", h("div", {}, name), h("small", {}, detail));

/**
 * A mount counts its Unix users itself, so they need not add up to its row.
 * @param {ActivityRow} row @returns {Row[]}
 */
function withUnixUsers({ unix_users = [], ...row }) {
  const parts = unix_users.map(({ uid, name, ...rates }) => {
    const label = twoLines(`${row.user}/${name ?? uid}`, `Unix user ${uid}, counted by the mount`);
    return { ...rates, label: h("div", "part", label) };
  });
  return [{ ...row, label: h("strong", "path", row.name) }, ...parts];
}

/** @param {Activity} activity */
function rowTable({ by, rows, others, unattributed, window_millis }) {
  const period = `the last ${window_millis / 1000} seconds`;
  const rest = [
    { ...others, label: twoLines("(others)", "Too light to be listed") },
    { ...unattributed, label: twoLines("(unattributed)", UNATTRIBUTED[by] ?? "Requests without a login") },
  ].filter((row) => row.requests_per_second + row.read_bytes_per_second + row.written_bytes_per_second > 0);
  /** @type {Row[]} */
  const all = [...rows.flatMap(withUnixUsers), ...rest];
  if (all.length === 0)
    return h("div", "card", emptyState("pulse", "No activity", `Nothing was counted in ${period}.`));
  /** @type {import("./status-table.js").Columns<Row>} */
  const columns = [[capitalize(by), (row) => row.label]];
  if (by === "client" || by === "mount")
    columns.push(["User", (row) => (row.user === null ? h("span", "muted", "No login") : row.user)]);
  return statusTable(`Busiest ${by}s in ${period}`, [...columns, ...RATES], all);
}
