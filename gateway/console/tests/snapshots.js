import assert from "node:assert/strict";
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

scenario("a snapshot is taken, a folder is viewed as of it and restored, and the snapshot is deleted", async (page) => {
  await api(page, "POST", "buckets", { name: "lab" });
  for (const name of ["a", "b"]) await store(page, `/lab/runs/${name}.txt`, "old");
  await visit(page, "files/lab/runs");
  await chooseFromMenu(page, "Folder actions", "Snapshots");
  await button(page, "Take snapshot").click();
  await submit(page, "Take", { Name: "monday" });
  await button(page, "Edit schedule").click();
  await submit(page, "Save", { Weekly: "4" });
  await see(page, "Schedule: weekly 4");
  await page.getByRole("link", { name: "monday" }).waitFor();
  await checkAccessibility(page);
  for (const name of ["a", "b", "later/c"]) await store(page, `/lab/runs/${name}.txt`, "new");
  await page.keyboard.press("Escape");

  await page.getByLabel("As of").selectOption("monday");
  await see(page, "read-only snapshot monday");
  await button(page, "Actions for a.txt").click();
  assert.deepEqual(await page.getByRole("menuitem").allInnerTexts(), ["Download", "Restore", "Copy"]);
  assert.equal(await button(page, "Upload").count(), 0);
  await page.getByRole("menuitem", { name: "Restore" }).click();
  await submit(page, "Restore");
  await see(page, "Done. Restored 1 file (3 B), and deleted 0 files.");
  assert.equal(`${await stored(page, "/lab/runs/a.txt")} ${await stored(page, "/lab/runs/b.txt")}`, "old new");
  await page.keyboard.press("Escape");
  await checkAccessibility(page);

  await button(page, "Back to now").click();
  await page.getByRole("link", { name: "later" }).click();
  await see(page, "c.txt");
  await page.getByLabel("As of").selectOption("monday");
  await see(page, "This folder is not in the snapshot");
  assert.equal(await button(page, "Restore folder").count(), 0);

  await visit(page, "files/lab%40monday/runs");
  await button(page, "Restore folder").click();
  await see(page, "including those that were added since, go to the trash");
  await submit(page, "Restore");
  await see(page, /Done\..* deleted 1 file\./);
  await page.getByRole("link", { name: "Open the current folder" }).click();
  await button(page, "Upload").waitFor();
  assert.equal(`${await stored(page, "/lab/runs/b.txt")}`, "old");

  await visit(page, "buckets");
  await button(page, "Snapshots of lab").click();
  await button(page, "Delete monday").click();
  await submit(page, "Delete");
  await page.getByRole("link", { name: "monday" }).waitFor({ state: "detached" });
});
