// Finds files and folders by name, owner, size and age.

import { h } from "../ui/dom.js";
import { emptyState } from "../ui/feedback.js";
import { filters } from "../ui/filters.js";
import { input, select } from "../ui/forms.js";
import { heading } from "../ui/heading.js";
import { Scan } from "../ui/scan.js";
import { bandLabel, parseBand, timesOf } from "./ages.js";
import { Listing } from "./listing.js";

const ADVICE = "Type parts of a name in any order, or a pattern such as *.pdf. Letter case does not matter.";
const OWNER_HELP = "A user, USER/UID for a Unix user of a mount, or */UID for that Unix user under any login";
const AGES = ["1", "7", "30", "30-", "90-", "365-", "1095-"];

/** @param {import("../router.js").Context} context */
export function searchPage({ query, signal }) {
  const age = ageSelect(query.get("days") ?? "");
  const since = input({ type: "date", max: "9999-12-31" });
  const until = input({ type: "date", max: "9999-12-31" });
  const form = filters(
    query,
    {
      pattern: ["Name", input({ placeholder: "invoice or *.pdf" })],
      path: ["In folder", input({ placeholder: "Everywhere" })],
      owner: ["Owner", input({ placeholder: "Anyone", pattern: "[^\\/]+(\\/\\d+\\s*)?", title: OWNER_HELP })],
      size_min: [
        "Size",
        select([
          ["", "Any size"],
          [0, "Any size, only files"],
          [2 ** 20, "From 1 MiB"],
          [100 * 2 ** 20, "From 100 MiB"],
          [2 ** 30, "From 1 GiB"],
        ]),
      ],
      days: ["Modified", age],
      since: ["Modified since", since],
      until: ["Modified before", until],
    },
    "Search",
  );
  const top = [heading("Search", "Find files and folders by name, owner, size and age."), form];
  const { pattern, path, owner, size_min } = Object.fromEntries(query);
  if (![pattern, owner, size_min, age.value, since.value, until.value].some(Boolean))
    return [...top, h("div", "card", emptyState("search", "Find a file", ADVICE))];
  const criteria = {
    pattern: pattern || "*",
    path,
    size_min,
    ...ownerCriteria(owner),
    ...timeCriteria(age.value, since.value, until.value),
  };
  let scan = new Scan();
  /** The listing searches again after each change, which replaces the earlier scan. */
  function startScan() {
    const earlier = scan;
    scan = new Scan();
    earlier.element.replaceWith(scan.element);
    earlier.cancel();
    return scan;
  }
  const empty = () =>
    scan.isCancelled
      ? emptyState("search", "No match so far", "Choose Search to start again.")
      : emptyState("search", "No files match", ADVICE);
  const listing = new Listing({ route: "search", query: criteria, signal, empty, startScan });
  return [...top, scan.element, listing.element];
}

/** Also offers the band that a link of the Usage page names. @param {string} chosen */
function ageSelect(chosen) {
  const element = select([["", "Any time"]]);
  for (const value of new Set([...AGES, chosen])) {
    const band = parseBand(value);
    if (band) element.append(h("option", { value }, bandLabel(band)));
  }
  return element;
}

function ownerCriteria(text = "") {
  const [user, unix_uid] = text.toLowerCase().split("/");
  return { owner: user === "*" ? undefined : user, unix_uid };
}

/** Dates mean local midnight. @param {string} age @param {string} since @param {string} until */
function timeCriteria(age, since, until) {
  const times = timesOf(parseBand(age) ?? { min_days: 0, max_days: null });
  const after = Math.max(times.after, since ? Date.parse(`${since}T00:00`) : -Infinity);
  const before = Math.min(times.before, until ? Date.parse(`${until}T00:00`) : Infinity);
  return {
    mtime_after_millis: Number.isFinite(after) ? after : undefined,
    mtime_before_millis: Number.isFinite(before) ? before : undefined,
  };
}
