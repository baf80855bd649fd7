import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdir } from "node:fs/promises";
import { dirname } from "node:path";
import { api, button, checkAccessibility, drop, localFile, scenario, see, stored, submit, visit } from "./browser.js";

const MIB = 2 ** 20;

scenario("files and folders are uploaded, and a file is replaced only with consent", async (page, folder) => {
  await visit(page, `files${folder}`);
  const tree = dirname(await localFile("tree/empty.txt", ""));
  await localFile("tree/deep/é #1?.txt", "nested");
  await mkdir(`${tree}/hollow`, { recursive: true });
  await drop(page, tree, await localFile("note.txt", "first"));
  await see(page, "3 uploaded");
  await button(page, "note.txt").waitFor();
  assert.equal(`${await stored(page, `${folder}/tree/deep/é #1?.txt`)}`, "nested");

  for (const [answer, summary, content] of [
    ["Skip", "1 skipped", "first"],
    ["Replace", "3 uploaded", "second"],
  ]) {
    const [chooser] = await Promise.all([page.waitForEvent("filechooser"), button(page, "Upload").click()]);
    await chooser.setFiles(await localFile("note.txt", "second"));
    await submit(page, answer);
    await see(page, summary);
    assert.equal(`${await stored(page, `${folder}/note.txt`)}`, content);
  }
  await page.getByRole("link", { name: "tree" }).click();
  await page.getByRole("link", { name: "hollow" }).waitFor();
});

for (const keepsFile of [true, false]) {
  scenario(
    `an upload continues after a reload ${keepsFile ? "by itself" : "when it is dropped again"}`,
    async (page, folder) => {
      if (!keepsFile) await page.addInitScript(() => Object.defineProperty(window, "indexedDB", { value: undefined }));
      // Holds back the second part until the page is reloaded, and records the offsets that each page load sends.
      await page.addInitScript(() => {
        const { setRequestHeader, send } = XMLHttpRequest.prototype;
        const isReloaded = performance.getEntriesByType("navigation")[0].type === "reload";
        window.offsets = [];
        XMLHttpRequest.prototype.setRequestHeader = function (name, value) {
          if (name === "Upload-Offset") window.offsets.push(Number(value));
          setRequestHeader.call(this, name, value);
        };
        XMLHttpRequest.prototype.send = function (body) {
          if (isReloaded || window.offsets.at(-1) === 0) send.call(this, body);
        };
      });
      const content = randomBytes(17 * MIB);
      const file = await localFile("large.bin", content);
      await visit(page, `files${folder}`);
      await drop(page, file);
      await page.waitForFunction(() => window.offsets.at(-1) > 0);
      await page.reload();
      if (!keepsFile) {
        await see(page, "Paused at 16 MiB of 17 MiB");
        await checkAccessibility(page);
        await drop(page, file);
      }
      await see(page, "1 uploaded");
      assert.equal(await page.evaluate(() => Math.min(...window.offsets)), 16 * MIB);
      assert.ok(content.equals(await stored(page, `${folder}/large.bin`)));
      assert.equal(await page.evaluate(() => localStorage.length), 0);
    },
  );
}

scenario("an upload outlasts a lost connection, and a refused upload shows the reason", async (page) => {
  await api(page, "POST", "buckets", { name: "texts" });
  await visit(page, "buckets");
  await button(page, "Edit texts").click();
  await submit(page, "Save", { "Allowed extensions": "txt" });
  await visit(page, "files/texts");
  await page.context().setOffline(true);
  await drop(page, await localFile("allowed.txt", "yes"), await localFile("refused.exe", "no"));
  await see(page, "Trying again");
  await page.context().setOffline(false);
  await see(page, "1 uploaded, 1 failed");
  await see(page.getByRole("listitem").filter({ hasText: "refused.exe" }), "txt");
});
