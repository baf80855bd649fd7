import assert from "node:assert/strict";
import { api, button, checkAccessibility, sampleImage, scenario, see, site, store, visit } from "./browser.js";

/** Waits until the listing shows these names in this order. */
const seeOrder = (page, ...names) =>
  page.waitForFunction(
    (names) => `${[...document.querySelectorAll(".name")].map((name) => name.textContent)}` === names,
    `${names}`,
  );

const seeFile = (page, name) => page.getByRole("dialog", { name, exact: true }).waitFor();

scenario("a listing shows the modification time, and sorts by it", async (page, folder) => {
  await store(page, `${folder}/new`, "1");
  const key = await (await api(page, "POST", "keys", { path: folder })).json();
  const authorization = `Basic ${btoa(`${key.access_key_id}:${key.secret_access_key}`)}`;
  await page.request.put(`/dav${folder}/old`, { data: "1", headers: { authorization, "X-OC-Mtime": "-14182940" } });
  await api(page, "DELETE", `keys/${key.access_key_id}`);
  await visit(page, `files${folder}`);
  await see(page.getByRole("row").nth(2), "1969");
  for (let clicks = 0; clicks < 2; clicks++) await button(page, "Modified").click();
  await seeOrder(page, "old", "new");
});

scenario(
  "the server sorts a folder, the choice is remembered, and a refused sort still lists",
  async (page, folder) => {
    const files = { IMG_100: "1", img_2: "333", IMG_30: "22", "zoo/a": "1234", "zoo/b/c": "567" };
    for (const [name, content] of Object.entries(files)) await store(page, `${folder}/${name}`, content);
    await visit(page, `files${folder}`);
    await seeOrder(page, "zoo", "img_2", "IMG_30", "IMG_100");
    await see(page.getByRole("row").nth(1), "7 B");
    await button(page, "Modified").click();
    await seeOrder(page, "zoo", "IMG_30", "img_2", "IMG_100");
    for (let clicks = 0; clicks < 2; clicks++) await button(page, "Size").click();
    await page.reload();
    await seeOrder(page, "zoo", "IMG_100", "IMG_30", "img_2");
    assert.equal(await page.locator("[aria-sort=ascending]").textContent(), "Size");

    const json = { code: "E_FEATURE_LEVEL", detail: "the supernodes are too old" };
    await page.route(/[?&]sort=/, (route) => route.fulfill({ status: 503, json }));
    await page.reload();
    await seeOrder(page, "zoo", "IMG_100", "IMG_30", "img_2");
    await button(page, "Upload").waitFor();
  },
);

scenario(
  "the grid shows thumbnails, and the viewer steps through files that have their own URL",
  async (page, folder) => {
    const photo = await sampleImage(page);
    const odd = "2 ?open=a&b #+%é.png";
    for (const name of ["1.png", odd, "sub/3.png"]) await store(page, `${folder}/${name}`, photo);
    await store(page, `${folder}/4.png`, "not an image");
    await visit(page, `files${folder}`);
    await button(page, "Grid view").click();
    await page.locator(".file-icon img").nth(1).waitFor();
    assert.equal(
      await page
        .locator(".file-icon img")
        .first()
        .evaluate((image) => image.naturalWidth),
      320,
    );
    await button(page, "4.png").locator(".icon").waitFor();
    await checkAccessibility(page);

    for (const key of ["Home", "ArrowRight", "Enter"]) await page.keyboard.press(key);
    await page.getByAltText("Preview of 1.png").waitFor();
    assert.equal(await button(page, "Previous file").getAttribute("aria-disabled"), "true");
    assert.equal(await page.getByText("BLAKE3").count(), 0);
    await checkAccessibility(page);
    await page.keyboard.press("ArrowRight");
    await seeFile(page, odd);
    await page.goBack();
    await page.getByRole("dialog").waitFor({ state: "detached" });
    await page.goForward();
    await seeFile(page, odd);

    await page.context().clearCookies();
    await page.reload();
    await page.getByLabel("User").fill("admin");
    await page.getByLabel("Password").fill(site.password);
    await page.keyboard.press("Enter");
    await page.getByAltText(`Preview of ${odd}`).waitFor();
    await button(page, "Next file").click();
    await see(page, "No preview");
    await page.keyboard.press("Escape");
    await page.waitForURL(`${site.url}/#/files${folder}`);
    await page.goto(`/#/files${folder}/sub/3.png`);
    await page.getByAltText("Preview of 3.png").waitFor();
  },
);

scenario("a file stays open if it was opened before the previous viewer's close event", async (page, folder) => {
  for (const name of ["a.txt", "b.txt"]) await store(page, `${folder}/${name}`, `text of ${name}`);
  await visit(page, `files${folder}`);
  const backAndForward = async () => {
    await page.goBack();
    await page.getByRole("dialog").waitFor({ state: "detached" });
    await page.goForward();
  };
  const closeBeforeHashChange = async (first) => {
    await first.evaluate((dialog) =>
      addEventListener("popstate", () => location.hash.includes("open=") && dialog.dispatchEvent(new Event("close"))),
    );
    await backAndForward();
  };
  const openAnother = async () => {
    await page.keyboard.press("Escape");
    await button(page, "b.txt").click();
  };
  for (const [name, reopen] of [
    ["a.txt", backAndForward],
    ["b.txt", openAnother],
    ["a.txt", closeBeforeHashChange],
  ]) {
    await button(page, "a.txt").click();
    const first = await page.getByRole("dialog").elementHandle();
    await first.evaluate((dialog) =>
      dialog.addEventListener("close", (event) => event.isTrusted && event.stopImmediatePropagation(), true),
    );
    await reopen(first);
    await seeFile(page, name);
    await first.dispatchEvent("close");
    await see(page, `text of ${name}`);
    await button(page, "Close").click();
    await page.waitForURL(`${site.url}/#/files${folder}`);
  }
});

scenario("an image with too many pixels or bytes is not displayed", async (page, folder) => {
  // A valid GIF of 35 bytes, with a canvas of 9000 by 9000 pixels.
  const gif = Buffer.from("47494638396128232823800000000000ffffff2c00000000010001000002024401003b", "hex");
  await store(page, `${folder}/pixels.gif`, gif);
  await visit(page, `files${folder}`);
  await button(page, "pixels.gif").click();
  await see(page, "This image is too large to show");
  await checkAccessibility(page);

  // The test supplies the size, which saves a large upload.
  await store(page, `${folder}/bytes.png`, await sampleImage(page));
  const entry = await (await api(page, "GET", `stat?path=${folder}/bytes.png`)).json();
  await page.route("**/api/v1/stat?*bytes.png*", (route) => route.fulfill({ json: { ...entry, size: 2 ** 30 } }));
  await page.goto(`/#/files${folder}?open=bytes.png`);
  await page.getByAltText("Thumbnail of bytes.png").waitFor();
  assert.equal(await page.getByAltText("Preview of").count(), 0);
});
