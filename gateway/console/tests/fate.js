import assert from "node:assert/strict";
import { api, button, chooseFromMenu, drop, localFile, pick, scenario, see, store, submit, visit } from "./browser.js";

const KEPT = "A replaced file moves to the trash.";
const PURGED = "is deleted permanently and cannot be restored, because the quota has no room";

const trashOf = async (page, path) => (await (await api(page, "GET", `trash?path=${path}`)).json()).items;

scenario("an upload promises the trash only if the quota has room for both files", async (page) => {
  await api(page, "POST", "buckets", { name: "tight", bucket_quota_bytes: 1000 });
  await store(page, "/tight/a.txt", "1".repeat(400));
  await visit(page, "files/tight");
  for (const [size, notice, trashed] of [
    [600, KEPT, 1],
    [601, PURGED, 0],
  ]) {
    await drop(page, await localFile("a.txt", "2".repeat(size)));
    await see(page, notice);
    await submit(page, "Replace");
    await see(page, "1 uploaded");
    assert.equal((await trashOf(page, "/tight")).length, trashed);
    await button(page, "Close uploads").click();
    // Until the tray is redrawn, it shows the result of the previous upload.
    await button(page, "Close uploads").waitFor({ state: "hidden" });
  }
});

scenario("a copy over a file warns of the purge, and a move within the bucket does not", async (page) => {
  await api(page, "POST", "buckets", { name: "crowded", bucket_quota_bytes: 1000 });
  for (const path of ["a.txt", "old/a.txt"]) await store(page, `/crowded/${path}`, "1".repeat(400));
  await visit(page, "files/crowded");
  for (const [verb, notice] of [
    ["Copy", PURGED],
    ["Move", KEPT],
  ]) {
    await page.getByLabel("Select a.txt").check();
    await button(page, verb).click();
    await pick(page, `${verb} here`, "old");
    await see(page, notice);
    await submit(page, "Skip");
    await visit(page, "files/crowded");
  }
});

scenario("a deletion promises no history that the limits empty, and nothing if the check fails", async (page) => {
  await api(page, "POST", "buckets", { name: "forgetful", trash_millis: 0 });
  await api(page, "PATCH", "buckets/forgetful/history", { versioning: "on", keep_versions: 0 });
  await store(page, "/forgetful/a.txt", "1");
  await visit(page, "files/forgetful");
  await chooseFromMenu(page, "Actions for a.txt", "Delete");
  await see(page, "deleted permanently, because the bucket keeps no earlier versions");
  await submit(page, "Cancel");

  await page.route("**/api/v1/trash/forecast?*", (route) => route.abort());
  await chooseFromMenu(page, "Actions for a.txt", "Delete");
  await see(page, "It is not known whether deleted files can be restored.");
  await submit(page, "Delete");
  await see(page, "Deleted a.txt.");
  assert.equal(await button(page, "Undo").count(), 0);
});
