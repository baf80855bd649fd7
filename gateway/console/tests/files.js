import assert from "node:assert/strict";
import {
  api,
  button,
  checkAccessibility,
  chooseFromMenu,
  pick,
  sampleImage,
  scenario,
  see,
  store,
  stored,
  submit,
  visit,
} from "./browser.js";

scenario("a file is renamed, moved, found, previewed, deleted and restored", async (page, folder) => {
  await store(page, `${folder}/draft.txt`, "Ship on Friday");
  await visit(page, `files${folder}`);
  await chooseFromMenu(page, "Actions for draft.txt", "Rename");
  await page.getByLabel("New name").fill("plans/roadmap.txt");
  await page.keyboard.press("Enter");
  await see(page, "A name cannot contain a slash.");
  await submit(page, "Rename", { "New name": "roadmap.txt" });
  await button(page, "New folder").click();
  await submit(page, "Create", { Name: "plans" });
  await page.getByRole("link", { name: "plans" }).waitFor();
  await page.getByLabel("Select roadmap.txt").check();
  await button(page, "Move").click();
  await pick(page, "Move here", "plans");
  await see(page, "Moved roadmap.txt to plans.");

  await page.getByRole("searchbox").fill("MAP road");
  await page.keyboard.press("Enter");
  await button(page, `roadmap.txt ${folder}/plans`).click();
  await page.reload();
  await see(page, "Ship on Friday");
  await page.keyboard.press("Escape");
  await chooseFromMenu(page, "Actions for roadmap.txt", "Delete");
  await see(page, "from the trash until");
  await submit(page, "Delete");
  await see(page, "No files match");

  await visit(page, "trash");
  await button(page, `Restore ${folder}/plans/roadmap.txt`).click();
  await see(page, "Restored");
  assert.equal(`${await stored(page, `${folder}/plans/roadmap.txt`)}`, "Ship on Friday");
});

scenario("the change feed of a bucket is turned on", async (page) => {
  await api(page, "POST", "buckets", { name: "watched" });
  await visit(page, "buckets");
  await button(page, "Change feed of watched").click();
  await page.getByLabel("Record changes").check();
  await submit(page, "Save");
  assert.match(await (await api(page, "GET", "changes?path=/watched&once=true")).text(), /event: checkpoint/);
});

scenario("one row of the trash is purged alone, and no restore is promised once the trash is off", async (page) => {
  await api(page, "POST", "buckets", { name: "purged" });
  for (const content of ["1", "22", "333"]) await store(page, "/purged/a.txt", content);
  await visit(page, "trash");
  await button(page, "Delete /purged/a.txt permanently").first().click();
  await submit(page, "Delete permanently");
  const { items } = await (await api(page, "GET", "trash?path=/purged")).json();
  assert.deepEqual(
    items.map(({ size }) => size),
    [1],
  );

  await visit(page, "buckets");
  await button(page, "Trash and links of purged").click();
  await submit(page, "Save", { "Days in the trash": "0" });
  await visit(page, "files/purged");
  await chooseFromMenu(page, "Actions for a.txt", "Delete");
  await see(page, "This cannot be undone.");
  await submit(page, "Delete");
  await see(page, "Deleted a.txt.");
  assert.equal(await button(page, "Undo").count(), 0);
});

scenario("markup in names stays text, and images are shown", async (page, folder) => {
  const name = `"><img src=x onerror=alert(1)> &amp; %2F #?`;
  await store(page, `${folder}/${name}/${name}.png`, await sampleImage(page));
  await store(page, `${folder}/photo\u202egnp.exe`, "disguised");
  await visit(page, `files${folder}`);
  await button(page, "photo\ufffdgnp.exe").waitFor();
  await page.getByRole("link", { name }).click();
  await button(page, `${name}.png`).click();
  await page.reload();
  await page.getByAltText(`Preview of ${name}.png`).waitFor();
  assert.equal(await page.locator("h1").textContent(), name);
  assert.equal(await page.locator("[onerror]").count(), 0);
  await visit(page, "audit");
  await see(page, `${name}.png`);
});

scenario("uploaded HTML and SVG do not run", async (page, folder) => {
  const script = "<script>localStorage.ran = 1</script>";
  const files = { "page.html": script, "image.svg": `<svg xmlns="http://www.w3.org/2000/svg">${script}</svg>` };
  for (const [name, content] of Object.entries(files)) {
    await store(page, `${folder}/${name}`, content);
    await visit(page, `files${folder}`);
    await button(page, name).click();
    assert.equal(await page.locator(".preview pre").textContent(), content);
    const [download] = await Promise.all([
      page.waitForEvent("download"),
      page.evaluate((url) => location.assign(url), `/api/v1/files${folder}/${name}`),
    ]);
    assert.equal(download.suggestedFilename(), name);
  }
  assert.equal(await page.evaluate(() => localStorage.ran), undefined);
});

// The test supplies the list, because storing so many files would take minutes.
scenario("a folder of 100,000 files loads on demand and keeps few rows in the document", async (page, folder) => {
  let requests = 0;
  await page.route("**/api/v1/list?*", (route) => {
    const first = Number(new URL(route.request().url()).searchParams.get("page_token"));
    const entry = (_, index) => ({ kind: "file", path: `${folder}/${first + index}`, size: 1, mtime_millis: 0 });
    const next_page_token = first < 95_000 ? `${first + 5000}` : null;
    requests += 1;
    return route.fulfill({ json: { items: Array.from({ length: 5000 }, entry), next_page_token, total: 100_000 } });
  });
  await visit(page, `files${folder}`);
  await button(page, "0").focus();
  assert.equal(requests, 1);
  await see(page, "100,000 items");
  await page.keyboard.press("End");
  await button(page, "99999").waitFor();
  await page.keyboard.press("ArrowUp");
  assert.equal(await page.locator(":focus").textContent(), "99998");
  assert.ok((await page.getByRole("row").count()) < 50);
  await page.keyboard.press("Control+a");
  await see(page, "100,000 selected");
  await page.keyboard.press("Space");
  await button(page, "Download").click();
  await see(page, "This selection is too large for one download.");
  await checkAccessibility(page);
});
