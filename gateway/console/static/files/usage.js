// Shows the size of the files in a folder by owner and by age. Each row leads to the search that finds its files.

import { handOverOwnerless, REMOVED } from "../access/removal.js";
import { queryString } from "../api/http.js";
import { statusTable } from "../cluster/status-table.js";
import { button } from "../ui/buttons.js";
import { fill, h } from "../ui/dom.js";
import { emptyState, errorState, loading } from "../ui/feedback.js";
import { filters } from "../ui/filters.js";
import { bytes, count } from "../ui/format.js";
import { input } from "../ui/forms.js";
import { heading } from "../ui/heading.js";
import { Scan } from "../ui/scan.js";
import { bandLabel, bandToText } from "./ages.js";

/** @import { AgeUsage, TreeUsagePage, UnixUserUsage } from "../api/documents.js" */
/** @import { Child } from "../ui/dom.js" */
/** @typedef {{bytes: number, files: number}} Sum */
/** @typedef {Sum & {user: string, unixUsers: Map<number, UnixUserUsage>}} OwnerSum */
/** @typedef {{total: Sum, owners: Map<string, OwnerSum>, ages: Map<number, AgeUsage>}} Sums */
/** @typedef {Sum & {name: Child}} Row */

const NOTHING = { bytes: 0, files: 0 };
const renderAgain = () => dispatchEvent(new HashChangeEvent("hashchange"));

/** @param {import("../router.js").Context} context */
export function usagePage({ query, isAdmin, signal }) {
  const path = query.get("path");
  const top = [
    heading("Usage", "The current files that you may list, without the trash, earlier versions and snapshots."),
    filters(query, { path: ["Folder", input({ required: true, placeholder: "/bucket/folder" })] }, "Add up"),
  ];
  const advice = "Enter a folder, or / for all buckets. A folder’s menu also leads here.";
  if (!path) return [...top, h("div", "card", emptyState("chart", "See who holds the space, and what is old", advice))];
  const scan = new Scan();
  const summary = h("p", { role: "status" });
  const body = h("div", "stack", loading());
  sumTree(path, scan, signal).then(
    (sums) => {
      const { total } = sums;
      const amount = `${bytes(total.bytes)} in ${count(total.files, "file")}`;
      fill(summary, h("strong", {}, scan.isCancelled ? `At least ${amount}` : amount));
      if (total.files === 0) return fill(body);
      const owners = sumTable("By user", "Owner", ownerRows(sums, path, isAdmin), total);
      return fill(body, owners, sumTable("By age", "Modified", ageRows(sums, path), total));
    },
    (error) => fill(body, h("div", "card", errorState(error, renderAgain))),
  );
  return [...top, scan.element, summary, body];
}

/**
 * Adds up the pages until the last one, or until the user cancels.
 * @param {string} path @param {Scan} scan @param {AbortSignal} signal
 */
async function sumTree(path, scan, signal) {
  /** @type {Sums} */
  const sums = { total: { ...NOTHING }, owners: new Map(), ages: new Map() };
  await scan.showDuring(async () => {
    /** @type {string | null} */
    let page_token = "";
    while (page_token !== null) {
      /** @type {TreeUsagePage | undefined} */
      const page = await scan.fetchPage("usage", { path, page_token }, signal);
      if (page) addPage(sums, page);
      page_token = page?.next_page_token ?? null;
    }
  });
  return sums;
}

/** @template {Sum} T @param {T} sum @param {Sum} [more] @returns {T} */
const plus = (sum, more = NOTHING) => ({ ...sum, bytes: sum.bytes + more.bytes, files: sum.files + more.files });

/** @param {Sums} sums @param {TreeUsagePage} page */
function addPage(sums, page) {
  for (const age of page.ages) {
    sums.ages.set(age.min_days, plus(age, sums.ages.get(age.min_days)));
    sums.total = plus(sums.total, age);
  }
  for (const { user, unix_users, ...amounts } of page.owners) {
    const owner = plus(sums.owners.get(user) ?? { user, unixUsers: new Map(), ...NOTHING }, amounts);
    for (const unixUser of unix_users) {
      const known = owner.unixUsers.get(unixUser.uid) ?? { name: null, implied: true, ...NOTHING };
      const sum = plus(unixUser, known);
      owner.unixUsers.set(sum.uid, { ...sum, name: sum.name ?? known.name, implied: sum.implied && known.implied });
    }
    sums.owners.set(user, owner);
  }
}

/** @template {Sum} T @param {Map<unknown, T>} sums */
const largestFirst = (sums) => [...sums.values()].sort((a, b) => b.bytes - a.bytes);

/** @param {string} label @param {import("../api/http.js").Query} criteria */
const searchLink = (label, criteria) => h("a", { class: "path", href: `#/search${queryString(criteria)}` }, label);

/**
 * An owner's row includes those of its Unix users.
 * @param {Sums} sums @param {string} path @param {boolean} isAdmin @returns {Row[]}
 */
function ownerRows({ owners }, path, isAdmin) {
  const handOver = async () => (await handOverOwnerless()) && renderAgain();
  return largestFirst(owners).flatMap(({ user, unixUsers, ...sum }) => {
    const action = isAdmin && user === REMOVED && button("Hand over", handOver);
    // Uploads and personal mounts have only implied Unix users, which say nothing about the writer.
    const shown = [...unixUsers.values()].every(({ implied }) => implied) ? [] : largestFirst(unixUsers);
    const parts = shown.map(({ uid, name, ...part }) => {
      const link = searchLink(`${user}/${name ?? uid}`, { path, owner: `${user}/${uid}` });
      return { ...part, name: h("div", "part", link, h("small", "clip", `Unix user ${uid}, included above`)) };
    });
    return [{ ...sum, name: h("div", "row wrap", searchLink(user, { path, owner: user }), action) }, ...parts];
  });
}

/** @param {Sums} sums @param {string} path @returns {Row[]} */
function ageRows({ ages }, path) {
  return [...ages.values()].map((age) => {
    // A search with a size finds no folders.
    const link = searchLink(bandLabel(age), { path, size_min: 0, days: bandToText(age) });
    return { ...age, name: age.files > 0 ? link : bandLabel(age) };
  });
}

/** @param {string} title @param {string} subject @param {Row[]} rows @param {Sum} total */
function sumTable(title, subject, rows, total) {
  /** @param {Row} row */
  function share(row) {
    const fraction = total.bytes && row.bytes / total.bytes;
    const meter = h("progress", { class: "accent", value: fraction, "aria-hidden": "true" });
    return h("div", "grow", h("small", {}, `${Math.round(100 * fraction)} %`), meter);
  }
  /** @type {import("../cluster/status-table.js").Columns<Row>} */
  const columns = [
    [subject, (row) => row.name],
    ["Size", (row) => bytes(row.bytes)],
    ["Files", (row) => row.files.toLocaleString()],
    ["Share", share],
  ];
  return statusTable(title, columns, rows);
}
