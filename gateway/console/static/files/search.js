// Finds files and folders by name, size and age.

import { h } from "../ui/dom.js";
import { emptyState } from "../ui/feedback.js";
import { filters } from "../ui/filters.js";
import { DAY_MILLIS } from "../ui/format.js";
import { input, select } from "../ui/forms.js";
import { heading } from "../ui/heading.js";
import { Listing } from "./listing.js";

const ADVICE = "Type parts of a name in any order, or a pattern such as *.pdf. Letter case does not matter.";

/** @param {import("../router.js").Context} context */
export function searchPage({ query, signal }) {
  const form = filters(
    query,
    {
      pattern: ["Name", input({ placeholder: "invoice or *.pdf" })],
      path: ["In folder", input({ placeholder: "Everywhere" })],
      size_min: [
        "Size",
        select([
          ["", "Any size"],
          [2 ** 20, "From 1 MiB"],
          [100 * 2 ** 20, "From 100 MiB"],
          [2 ** 30, "From 1 GiB"],
        ]),
      ],
      days: [
        "Modified",
        select([
          ["", "Any time"],
          [1, "Last 24 hours"],
          [7, "Last 7 days"],
          [30, "Last 30 days"],
        ]),
      ],
    },
    "Search",
  );
  const top = [heading("Search", "Find files and folders by name, size and age."), form];
  const { pattern, path, size_min, days } = Object.fromEntries(query);
  if (!pattern && !size_min && !days) return [...top, h("div", "card", emptyState("search", "Find a file", ADVICE))];
  const criteria = {
    pattern: pattern || "*",
    path,
    size_min,
    mtime_after_millis: days && Date.now() - Number(days) * DAY_MILLIS,
  };
  const empty = () => emptyState("search", "No files match", ADVICE);
  return [...top, new Listing({ route: "search", query: criteria, signal, empty }).element];
}
