import assert from "node:assert/strict";
import { button, checkAccessibility, chooseFromMenu, endSession, scenario, see, site, submit } from "./browser.js";

scenario("a user logs in, renews an ended session and logs out", async (page, folder) => {
  await page.context().clearCookies();
  await page.goto(`/#/files${folder}`);
  async function logIn(user, password) {
    await page.getByLabel("User").fill(user);
    await page.getByLabel("Password").fill(password);
    await page.keyboard.press("Enter");
  }
  await logIn("nobody", "a wrong password");
  await see(page.getByRole("alert"), /password/i);
  await checkAccessibility(page);
  await logIn("admin", site.password);
  await see(page, "This folder is empty");
  assert.equal(await page.evaluate(() => document.cookie), "");

  await endSession(page);
  await page.getByRole("link", { name: "Users" }).click();
  await submit(page, "Log in", { "Password of admin": site.password });
  await see(page, "Administrator");

  await button(page, "Switch theme").click();
  await chooseFromMenu(page, "Account of admin", "Log out");
  await see(page, "Use your DBFS account.");
  assert.equal(await page.evaluate(() => getComputedStyle(document.body).colorScheme), "dark");
});
