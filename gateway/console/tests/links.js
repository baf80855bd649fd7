import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import {
  api,
  button,
  checkAccessibility,
  chooseFromMenu,
  drop,
  localFile,
  newPage,
  scenario,
  see,
  store,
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

/** Creates a link in the share dialog, and opens it without a session. */
async function openLink(page, fields = {}) {
  for (const [label, value] of Object.entries(fields)) await page.getByLabel(label, { exact: true }).fill(value);
  await button(page, "Create link").click();
  const recipient = await newPage();
  await recipient.goto(await page.getByLabel("Link", { exact: true }).inputValue());
  return recipient;
}

scenario("a dropped video plays, seeks and is shared until the link ends", async (page, folder) => {
  await visit(page, `files${folder}`);
  await drop(page, CLIP);
  await button(page, "clip.webm").click();
  await seekAndPlay(page);
  await page.getByText("Technical details").click();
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
  await recipient.getByText("Uploaded · 6").waitFor();
  await checkAccessibility(recipient);
  assert.equal(`${await stored(page, `${folder}/reply.txt`)}`, "first");
});

scenario("a folder link is browsed after its password, and errors are pages", async (page, folder) => {
  await store(page, `${folder}/a b#?/notes.txt`, "Ship on Friday");
  await visit(page, `files${folder}`);
  await chooseFromMenu(page, "Folder actions", "Share");
  const recipient = await openLink(page, { Password: "sésame 🔑 1" });
  await see(page, "0 downloads");
  await checkAccessibility(page);
  const link = recipient.url();

  await recipient.goto(`${link}?download=true`);
  await checkAccessibility(recipient);
  await recipient.getByRole("link", { name: "Enter the password" }).click();
  await recipient.getByLabel("Password").fill("wrong");
  await recipient.keyboard.press("Enter");
  await see(recipient.getByRole("alert"), "is wrong");
  await checkAccessibility(recipient);
  await recipient.getByLabel("Password").fill("sésame 🔑 1");
  await recipient.keyboard.press("Enter");
  await recipient.getByRole("link", { name: "a b#?", exact: true }).click();
  await see(recipient, "notes.txt");
  await checkAccessibility(recipient);
  await recipient.getByRole("link", { name: "notes.txt", exact: true }).click();
  await see(recipient, "Ship on Friday");
  assert.equal(await recipient.evaluate(() => document.cookie), "");
  await recipient.getByRole("navigation").getByRole("link").first().click();
  await see(recipient, "Download as zip");
  await recipient.goto(`${link}/missing`);
  await see(recipient, "The link has no such file");
  await checkAccessibility(recipient);

  assert.equal((await recipient.goto(`/api/v1/files${folder}/missing`)).status(), 401);
  await recipient.getByRole("link", { name: "Log in" }).click();
  await see(recipient, "Use your DBFS account.");
});

scenario("a shared file appears under Shared with me, and its editor replaces it", async (page, folder) => {
  const [path, password] = [`${folder}/plan.txt`, crypto.randomUUID()];
  await store(page, path, "first");
  await store(page, `${folder}/private.txt`, "hidden");
  await api(page, "POST", "users", { name: "eli", password });
  await api(page, "PATCH", "grants", { path: folder, user: "admin", add: ["read"] });
  await visit(page, `files${folder}`);
  await chooseFromMenu(page, "Actions for plan.txt", "Share");
  await see(page, `read · From ${folder}`);
  await page.getByLabel("Name", { exact: true }).fill("eli");
  await button(page, "Add").click();
  await page.getByLabel("Access of eli").waitFor();
  await Promise.all([
    page.waitForResponse((response) => response.request().method() === "PATCH"),
    page.getByLabel("Access of eli").selectOption("Editor"),
  ]);
  await checkAccessibility(page);

  const eli = await newPage();
  await api(eli, "POST", "session", { user: "eli", password });
  await visit(eli, "shared");
  await see(eli, "Editor");
  const [chooser] = await Promise.all([eli.waitForEvent("filechooser"), button(eli, "Replace plan.txt").click()]);
  await chooser.setFiles(await localFile("other.txt", "second"));
  await submit(eli, "Replace");
  await see(eli, "Uploaded");
  await checkAccessibility(eli);
  await eli.getByRole("link", { name: "plan.txt" }).click();
  await see(eli, "second");
  assert.equal(await eli.getByText("private.txt").count(), 0);
  await button(eli.getByRole("dialog"), "Share").click();
  await see(eli, "You see only your own access.");
  assert.equal(await button(eli, "Add").count(), 0);
  await checkAccessibility(eli);

  await button(page, "Remove eli").click();
  await page.getByLabel("Access of eli").waitFor({ state: "detached" });
  await visit(eli, "shared");
  await see(eli, "Nothing is shared with you");
});
