import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import {
  button,
  checkAccessibility,
  chooseFromMenu,
  drop,
  localFile,
  newPage,
  scenario,
  see,
  stored,
  submit,
  visit,
} from "./browser.js";

// ffmpeg -f lavfi -i testsrc=d=20:s=160x90:r=4 -c:v libvpx -b:v 8k -g 20 clip.webm
const CLIP = fileURLToPath(new URL("clip.webm", import.meta.url));

async function seekAndPlay(page) {
  await page.waitForFunction(() => document.querySelector("video")?.readyState > 0);
  const video = page.locator("video");
  await video.evaluate((element) => Object.assign(element, { muted: true, currentTime: 19.5 }).play());
  await page.waitForFunction(() => document.querySelector("video").ended);
  assert.ok((await video.evaluate((element) => element.played.start(element.played.length - 1))) > 19);
}

/** Submits the share dialog, and opens the link without a session. */
async function openLink(page, fields) {
  await submit(page, "Create link", fields);
  const recipient = await newPage();
  await recipient.goto(await page.getByLabel("Link", { exact: true }).inputValue());
  return recipient;
}

scenario("a dropped video plays, seeks and is shared until the link ends", async (page, folder) => {
  await visit(page, `files${folder}`);
  await drop(page, CLIP);
  await button(page, "clip.webm").click();
  await seekAndPlay(page);
  await see(page, "1 chunk in cluster");
  await checkAccessibility(page);

  await button(page, "Share").click();
  const recipient = await openLink(page);
  await seekAndPlay(recipient);
  await checkAccessibility(recipient);
  await visit(page, `files${folder}`);
  await chooseFromMenu(page, "Actions for clip.webm", "Rename");
  await see(page, "This permanently ends 1 share link.");
  await button(page, "Cancel").click();
  await visit(page, `shares?path=${folder}`);
  await button(page, `Revoke the link to ${folder}/clip.webm`).click();
  await submit(page, "Revoke");
  await recipient.reload();
  await see(recipient, "This link no longer works");
  await checkAccessibility(recipient);

  await visit(page, `files${folder}`);
  await button(page, "Share clip.webm").click();
  const limited = await openLink(page, { "Download limit": "1" });
  await see(limited, "1 download left");
  const [download] = await Promise.all([limited.waitForEvent("download"), limited.getByRole("link").click()]);
  assert.deepEqual(await readFile(await download.path()), await readFile(CLIP));
  await limited.reload();
  await see(limited, "This link no longer works");
});

scenario("an upload link accepts a file and never replaces it", async (page, folder) => {
  await visit(page, `files${folder}`);
  await chooseFromMenu(page, "Folder actions", "Share");
  await page.getByLabel("Recipients can").selectOption("upload");
  const recipient = await openLink(page);
  await see(recipient, "Drop files here");
  await drop(recipient, await localFile("reply.txt", "first"));
  await see(recipient, "Uploaded");
  await drop(recipient, await localFile("reply.txt", "second"));
  await see(recipient, "This name is taken");
  await checkAccessibility(recipient);
  assert.equal(`${await stored(page, `${folder}/reply.txt`)}`, "first");
});
