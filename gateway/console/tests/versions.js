import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import {
  api,
  button,
  checkAccessibility,
  chooseFromMenu,
  scenario,
  see,
  store,
  stored,
  submit,
  visit,
} from "./browser.js";

scenario("versioning is turned on, and an earlier version and a deleted folder's file are restored", async (page) => {
  await api(page, "POST", "buckets", { name: "history" });
  await visit(page, "buckets");
  await button(page, "Versioning of history").click();
  await page.getByLabel("Versioning", { exact: true }).selectOption("on");
  await submit(page, "Save", { "Earlier versions to keep per file": "5", "Days to keep earlier versions": "0.5" });
  const settings = { versioning: "on", keep_versions: 5, keep_versions_for_millis: 43_200_000, object_lock: false };
  assert.deepEqual(await (await api(page, "GET", "buckets/history/history")).json(), settings);

  const { version } = await (await store(page, "/history/plans/a.txt", "draft")).json();
  await store(page, "/history/plans/a.txt", "final");
  await visit(page, "files/history/plans");
  await chooseFromMenu(page, "Actions for a.txt", "Versions");
  const [download] = await Promise.all([
    page.waitForEvent("download"),
    button(page, `Download version ${version}`).click(),
  ]);
  assert.equal(await readFile(await download.path(), "utf8"), "draft");
  await button(page, `Restore version ${version}`).click();
  await page.getByRole("dialog").getByRole("row").nth(3).waitFor();
  await checkAccessibility(page);
  assert.equal(`${await stored(page, "/history/plans/a.txt")}`, "draft");

  await visit(page, "files/history");
  await chooseFromMenu(page, "Actions for plans", "Delete");
  await see(page, "from the version history");
  assert.doesNotMatch(await page.getByRole("dialog").innerText(), /trash/);
  await submit(page, "Delete");
  await see(page, "This folder is empty");
  await chooseFromMenu(page, "Folder actions", "Deleted files");
  await button(page, "Restore plans/a.txt").click();
  await see(page, "No deleted files");
  await page.keyboard.press("Escape");
  await page.getByRole("link", { name: "plans" }).waitFor();
  assert.equal(`${await stored(page, "/history/plans/a.txt")}`, "draft");
});

// The test supplies the metadata, because the REST API cannot write a file in parts.
scenario("the digest of a file with several parts is not labelled BLAKE3", async (page, folder) => {
  await store(page, `${folder}/joined.txt`, "joined");
  await page.route("**/api/v1/placement?*", async (route) => {
    const file = await (await route.fetch()).json();
    await route.fulfill({ json: { ...file, metadata: { "dbfs.parts": "2" } } });
  });
  await visit(page, `files${folder}`);
  await button(page, "joined.txt").click();
  await page.getByText("Technical details").click();
  await see(page, "Digest of parts");
  assert.equal(await page.getByText("BLAKE3").count(), 0);
});
