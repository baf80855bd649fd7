import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { site } from "./browser.js";
import { TYPES, typesOf } from "./generate-types.js";

test("documents.d.ts matches the gateway; if not, run `npm run types -- URL`", async () => {
  assert.equal(await readFile(TYPES, "utf8"), await typesOf(site.url));
});
