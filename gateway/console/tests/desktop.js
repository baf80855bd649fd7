// The locks and files that desktop programs leave.

import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeText, defaultEncoding, ENCODINGS } from "../static/files/encoding.js";
import {
  api,
  button,
  checkAccessibility,
  chooseFromMenu,
  drop,
  localFile,
  newPage,
  pick,
  scenario,
  see,
  site,
  store,
  stored,
  submit,
  visit,
} from "./browser.js";

const LOCK = '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>';

/** @param {string} text */
const utf16 = (text) => Buffer.from(text, "utf16le");

/** @param {import("playwright-core").Page} page @param {string} path */
async function lock(page, path) {
  const key = await (await api(page, "POST", "keys", { path: "/office" })).json();
  const headers = { Authorization: `Basic ${btoa(`${key.access_key_id}:${key.secret_access_key}`)}` };
  assert.equal((await fetch(`${site.url}/dav${path}`, { method: "LOCK", headers, body: LOCK })).status, 200);
  await api(page, "DELETE", `keys/${key.access_key_id}`);
}

/**
 * Begins an action and cancels it. Returns its warnings.
 * @param {import("playwright-core").Page} page @param {string} name @param {string} action
 */
async function warningsOf(page, name, action) {
  await chooseFromMenu(page, `Actions for ${name}`, action);
  await button(page, "Cancel").waitFor();
  const warnings = await page.locator("dialog .notice.warn").allInnerTexts();
  await submit(page, "Cancel");
  return warnings.join(" ");
}

scenario("locks are shown, and each change of a locked file warns first", async (page) => {
  await api(page, "POST", "buckets", { name: "office" });
  await api(page, "PATCH", "buckets/office/history", { versioning: "on" });
  for (const name of ["a.txt", "b.txt", "b.txt", "c.txt", "sub/b.txt"])
    await store(page, `/office/docs/${name}`, "old");
  await api(page, "POST", "buckets/office/snapshots", { name: "before" });
  await visit(page, "files/office/docs");
  await lock(page, "/office/docs/b.txt");
  await lock(page, "/office/docs/sub");
  const warning = /b\.txt is locked by admin/;

  // The locked file comes second, after the answer for all files.
  const answered = page.waitForResponse((response) => response.url().endsWith("/a.txt") && response.ok());
  await page.route("**/files/office/docs/b.txt", (route) => answered.then(() => route.continue()), { times: 1 });
  await drop(page, await localFile("locks/a.txt", "new"), await localFile("locks/b.txt", "new"));
  await page.getByLabel("Do the same for the other files").check();
  await button(page, "Replace").click();
  await see(page.getByRole("dialog"), warning);
  await submit(page, "Skip");
  await see(page.getByRole("row", { name: "b.txt" }), "Locked");
  assert.equal(`${await stored(page, "/office/docs/b.txt")}`, "old");

  await drop(page, await localFile("locks/c.txt", "new"));
  await see(page, "Replace c.txt?");
  await lock(page, "/office/docs/c.txt");
  await button(page, "Replace").click();
  await see(page.getByRole("dialog"), "c.txt is locked by admin");
  await submit(page, "Skip");
  assert.equal(`${await stored(page, "/office/docs/c.txt")}`, "old");

  assert.equal(await warningsOf(page, "a.txt", "Delete"), "");
  await chooseFromMenu(page, "Actions for a.txt", "Rename");
  await submit(page, "Rename", { "New name": "d.txt" });
  await lock(page, "/office/docs/d.txt");
  await button(page, "Undo").press("Enter");
  await see(page.getByRole("dialog"), "d.txt is locked by admin");
  await submit(page, "Cancel");
  assert.equal(`${await stored(page, "/office/docs/d.txt")}`, "new");
  for (const action of ["Rename", "Move", "Delete"]) assert.match(await warningsOf(page, "b.txt", action), warning);
  await chooseFromMenu(page, "Actions for b.txt", "Versions");
  await page.getByRole("button", { name: "Restore version" }).click();
  await see(page, warning);
  await submit(page, "Restore");
  await see(page, "as a new version");
  await submit(page, "Close");

  await page.goto("/#/files/office/docs/sub?open=b.txt");
  await see(page.getByRole("dialog"), "sub is locked by admin");
  await chooseFromMenu(page, "More actions", "Copy");
  await pick(page, "Copy here", "docs");
  await see(page, warning);
  await submit(page, "Skip");
  await visit(page, "files/office%40before");
  assert.match(await warningsOf(page, "docs", "Restore"), warning);
});

scenario("an editor is warned about the links of others only if some exist", async (page, folder) => {
  const login = { user: "mover", password: crypto.randomUUID() };
  await api(page, "POST", "users", { name: login.user, password: login.password });
  await api(page, "PATCH", "grants", { path: folder, user: login.user, add: ["list", "read", "write", "delete"] });
  for (const name of ["doc", "docs/a"]) await store(page, `${folder}/${name}`, "text");
  const editor = await newPage();
  await api(editor, "POST", "session", login);
  await visit(editor, `files${folder}`);
  await api(page, "POST", "shares", { path: `${folder}/docs/a` });
  assert.equal(await warningsOf(editor, "doc", "Rename"), "");
  for (const action of ["Rename", "Delete"])
    assert.equal(await warningsOf(editor, "docs", action), "This permanently ends share links of other users.");
});

scenario("the files of macOS are hidden until the user asks for them", async (page, folder) => {
  for (const name of ["._a", ".DS_Store", ".profile", "._folder/._b"]) await store(page, `${folder}/${name}`, "x");
  const { secret } = await (await api(page, "POST", "shares", { path: folder })).json();
  // Some pages have only a hidden file.
  await page.route(/\/list\?|info=true/, (route) => {
    const url = new URL(route.request().url());
    url.searchParams.set("limit", "1");
    return route.continue({ url: url.href });
  });
  await page.goto(`/s/${secret}`);
  await button(page, "Show more").click();
  await see(page, ".profile");
  await button(page, "Show 2 hidden files").waitFor();
  assert.deepEqual(await page.locator("td .path").allInnerTexts(), ["._folder", ".profile"]);

  await visit(page, `files${folder}`);
  await button(page, "Show 2 hidden files").waitFor();
  await page.getByLabel("Select all").click();
  await see(page, "2 selected");
  await visit(page, `search?pattern=DS_Store&path=${folder}`);
  await see(page, "Only hidden files");
  await checkAccessibility(page);
  await visit(page, `files${folder}/._folder`);
  await button(page, "Show 1 hidden file").click();
  await chooseFromMenu(page, "Actions for ._b", "Delete");
  await submit(page, "Delete");
  await see(page, "This folder is empty");
  await visit(page, "trash");
  await page.reload();
  await see(page, `${folder}/._folder/._b`);
  await button(page, "Hide macOS files").click();
  await page.getByText(`${folder}/._folder/._b`).waitFor({ state: "detached" });
});

scenario("the text files of Excel have a preview", async (page, folder) => {
  await store(page, `${folder}/a.csv`, Buffer.from("M\xfcller;5 \x80;\x93caf\xe9\x94\r\n", "latin1"));
  await store(page, `${folder}/b.tsv`, utf16("\ufeffSøren\tМосква\r\n"));
  await page.goto(`/#/files${folder}?open=a.csv`);
  await see(page, "This file is not valid UTF-8 text");
  await checkAccessibility(page);
  const menu = page.getByLabel("Encoding", { exact: true });
  await menu.press("ArrowRight");
  await menu.selectOption("Windows-1252");
  await see(page, "Müller;5 €;“café”");
  assert.equal(await page.locator("select:focus").count(), 1);
  assert.equal(await page.getByText("No preview").count(), 0);
  await checkAccessibility(page);
  const { secret } = await (await api(page, "POST", "shares", { path: `${folder}/b.tsv` })).json();
  await page.goto(`/s/${secret}`);
  await see(page, /^Søren\sМосква/);
  assert.equal(await menu.count(), 0);
});

test("UTF-8 and marked UTF-16 are decoded by default, also if they are cut within a character", () => {
  const text = "Søren\tМосква\r\n東京 😀";
  const marked = `\ufeff${text}`;
  for (const bytes of [Buffer.from(text), Buffer.from(marked), utf16(marked), utf16(marked).swap16()]) {
    const encoding = defaultEncoding(bytes);
    assert.equal(decodeText(bytes, encoding, false), text);
    for (const cut of [1, 2, 3]) {
      assert.equal(decodeText(bytes.subarray(0, -cut), encoding, true), text.slice(0, -2));
      assert.equal(decodeText(bytes.subarray(0, -cut), encoding, false), undefined);
    }
  }
  assert.equal(decodeText(Buffer.from("caf\ufffd"), "UTF-8", false), "caf\ufffd");
});

test("other content is refused, unless its encoding is chosen", () => {
  for (const other of ["café", "a\0\n\0", "PK\x03\x04\x14\0\0\0", "abc\0", "\xff\xfe\0\0a\0\0\0"]) {
    const bytes = Buffer.from(other, "latin1");
    assert.equal(decodeText(bytes, defaultEncoding(bytes), false), undefined);
  }
  assert.equal(decodeText(Buffer.from("café", "latin1"), "Windows-1252", false), "café");
  assert.equal(decodeText(utf16("a\n"), "UTF-16LE", false), "a\n");
  for (const [encoding] of ENCODINGS) assert.ok(decodeText(Buffer.from("ab"), encoding, false), encoding);
});
