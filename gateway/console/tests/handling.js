import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import {
  api,
  button,
  checkAccessibility,
  chooseFromMenu,
  newPage,
  pick,
  scenario,
  see,
  store,
  stored,
  submit,
  visit,
} from "./browser.js";

const row = (page, name) => page.getByRole("row").filter({ has: page.getByLabel(`Select ${name}`, { exact: true }) });
const selected = (page) => page.locator("[aria-selected=true] .name").allTextContents();

async function press(page, ...keys) {
  for (const key of keys) await page.keyboard.press(key);
}

/** Stores files whose content is their path. */
const storeAll = (page, folder, ...names) => Promise.all(names.map((name) => store(page, `${folder}/${name}`, name)));

/** The content of every file below a folder, by relative path. */
async function tree(page, folder) {
  const { items } = await (await api(page, "GET", `list?recursive=true&path=${folder}`)).json();
  const read = async ({ path }) => [path.slice(folder.length + 1), `${await stored(page, path)}`];
  return Object.fromEntries(await Promise.all(items.map(read)));
}

scenario("rows are selected with the mouse and the keys, and a selection is downloaded", async (page, folder) => {
  await storeAll(page, folder, "a", "b & c", "d", "e");
  await visit(page, `files${folder}`);
  await row(page, "a").click();
  await row(page, "d").click({ modifiers: ["Shift"] });
  await button(page, "b & c").click({ modifiers: ["Control"] });
  assert.deepEqual(await selected(page), ["a", "d"]);
  await press(page, "Escape", "Home", "Space", "ArrowDown", "ArrowDown", "Space");
  assert.deepEqual(await selected(page), ["a", "d"]);
  await press(page, "Shift+ArrowUp");
  assert.deepEqual(await selected(page), ["b & c", "d"]);

  await row(page, "d").click({ button: "right" });
  assert.deepEqual(await page.getByRole("menuitem").allTextContents(), ["Download", "Copy", "Move", "Delete"]);
  await checkAccessibility(page);
  await press(page, "Escape", "Shift+F10");
  const [download] = await Promise.all([page.waitForEvent("download"), press(page, "Enter")]);
  const archive = await readFile(await download.path(), "latin1");
  assert.equal(archive.split("PK\x03\x04").length - 1, 2);
  assert.match(archive, /b & c/);

  await row(page, "e").click();
  await press(page, "F2");
  await submit(page, "Rename", { "New name": "f" });
  await row(page, "f").waitFor();
  await press(page, "Control+z");
  await row(page, "e").waitFor();
  await press(page, "Backspace");
  await page.getByRole("heading", { name: "admin", exact: true }).waitFor();
});

scenario("a copy and a move ask about conflicts, report failures and are undone", async (page, folder) => {
  await api(page, "POST", "buckets", { name: "sorted", allowed_extensions: ["txt"] });
  await storeAll(page, folder, "a.txt", "b.txt", "c.exe", "d.txt", "sub/e.txt");
  await storeAll(page, "/sorted", "in/a.txt", "in/b.txt", "in/d.txt");
  const [source, target] = [await tree(page, folder), await tree(page, "/sorted/in")];
  await visit(page, `files${folder}`);
  await page.getByLabel("Select all").check();
  await button(page, "Move").click();
  await see(page, "5 items are already in this folder.");
  assert.ok(await button(page.getByRole("dialog"), "sub").isDisabled());
  await checkAccessibility(page);
  await pick(page, "Move here", "All buckets", "sorted", "in");
  for (const [name, answer] of Object.entries({ "a.txt": "Replace", "b.txt": "Keep both", "d.txt": "Skip" })) {
    await see(page, `Move ${name}?`);
    if (answer === "Replace") await checkAccessibility(page);
    await button(page, answer).click();
  }
  await see(page, "1 item could not be moved");
  await see(page.getByRole("dialog").getByRole("listitem"), "c.exe");
  await checkAccessibility(page);
  await button(page, "Close").click();
  const moved = { "a.txt": "a.txt", "b (2).txt": "b.txt", "sub/e.txt": "sub/e.txt" };
  assert.deepEqual(await tree(page, "/sorted/in"), { ...target, ...moved });
  await button(page, "Undo").click();
  await see(page, "Restored 3 items.");
  assert.deepEqual([await tree(page, folder), await tree(page, "/sorted/in")], [source, target]);

  await page.reload();
  await chooseFromMenu(page, "Actions for sub", "Copy");
  await button(page.getByRole("dialog"), "New folder").click();
  await submit(page, "Create", { Name: "kept" });
  await see(page, `Target: ${folder}/kept`);
  await pick(page, "Copy here");
  await see(page, "Copied sub to kept.");
  await chooseFromMenu(page, "Actions for sub", "Move");
  await pick(page, "Move here", "kept");
  await submit(page, "Keep both");
  await see(page, "Moved sub to kept.");
  assert.deepEqual(Object.keys(await tree(page, `${folder}/kept`)).sort(), ["sub (2)/e.txt", "sub/e.txt"]);
});

scenario("rows are dragged and pasted, and undo never overwrites a file", async (page, folder) => {
  await storeAll(page, folder, "a.txt", "sub/b.txt");
  await visit(page, `files${folder}`);
  await row(page, "a.txt").dragTo(row(page, "sub"));
  await row(page, "a.txt").waitFor({ state: "detached" });
  await store(page, `${folder}/a.txt`, "newer");
  await button(page, "Undo").click();
  await see(page, "1 item could not be restored");
  await button(page, "Close").click();

  await row(page, "sub").dblclick();
  await row(page, "b.txt").dragTo(page.getByRole("link", { name: folder.split("/")[2] }));
  await row(page, "b.txt").waitFor({ state: "detached" });
  await row(page, "a.txt").click();
  await press(page, "Control+c", "Control+v");
  await page.locator("[aria-selected=true]", { hasText: "a (2).txt" }).waitFor();
  await press(page, "Control+x", "Alt+ArrowUp");
  await row(page, "sub").waitFor();
  await press(page, "Control+v");
  await row(page, "a (2).txt").waitFor();
  const expected = { "a (2).txt": "a.txt", "a.txt": "newer", "b.txt": "sub/b.txt", "sub/a.txt": "a.txt" };
  assert.deepEqual(await tree(page, folder), expected);
});

for (const versioning of ["off", "on"]) {
  scenario(`undo restores exactly the deleted items with versioning ${versioning}`, async (page) => {
    const bucket = `/undo-${versioning}`;
    await api(page, "POST", "buckets", { name: bucket.slice(1), versioning });
    await storeAll(page, bucket, "a.txt", "sub/b.txt", "sub/old.txt");
    await api(page, "POST", "directories", { path: `${bucket}/hollow` });
    await api(page, "DELETE", `files${bucket}/sub/old.txt`);
    await visit(page, `files${bucket}`);
    await press(page, "Control+a", "Delete");
    await submit(page, "Delete");
    await see(page, "This folder is empty");
    await checkAccessibility(page);
    await press(page, "Control+z");
    await see(page, "Restored 3 items.");
    await row(page, "hollow").waitFor();
    assert.deepEqual(await tree(page, bucket), { "a.txt": "a.txt", "sub/b.txt": "sub/b.txt" });
  });
}

scenario("a reader on a phone is offered only what the grant allows", async (page, folder) => {
  const login = { user: "reader", password: crypto.randomUUID() };
  await api(page, "POST", "users", { name: login.user, password: login.password });
  await storeAll(page, folder, "docs/a.txt", "docs/b.txt");
  await api(page, "PATCH", "grants", { path: `${folder}/docs`, user: login.user, add: ["list", "read"] });
  await visit(page, `files${folder}`);
  await see(row(page, "docs"), "Shared");

  const reader = await newPage({ hasTouch: true, viewport: { width: 390, height: 720 } });
  await api(reader, "POST", "session", login);
  await visit(reader, `files${folder}`);
  await row(reader, "docs").tap();
  await button(reader, "Actions for a.txt").tap();
  assert.deepEqual(await reader.getByRole("menuitem").allTextContents(), ["Download", "Share", "Versions", "Copy"]);
  assert.equal(await reader.getByRole("button", { name: /Upload|New folder/ }).count(), 0);
  await press(reader, "Escape");
  await reader.getByLabel("Select a.txt").tap();
  await row(reader, "b.txt").tap();
  await button(reader, "Copy").tap();
  await see(reader, "You cannot add files to docs.");
  assert.ok(await button(reader, "Copy here").isDisabled());
  await pick(reader, "Copy here", "All buckets", "reader");
  await see(reader, "Copied 2 items to reader.");
});
