// A list of named values.

import { h } from "./dom.js";

/** @param {import("./dom.js").Child[][]} rows Each has a name and a value. */
export const facts = (rows) =>
  h("dl", "facts", ...rows.flatMap(([name, value]) => [h("dt", {}, name), h("dd", {}, value)]));
