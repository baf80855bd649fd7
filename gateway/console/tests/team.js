import assert from "node:assert/strict";
import {
  button,
  checkAccessibility,
  chooseFromMenu,
  newPage,
  pick,
  sampleImage,
  scenario,
  see,
  store,
  submit,
  visit,
} from "./browser.js";
import { logInThroughProvider } from "./provider.js";

scenario("a photo is found, copied and shared with a group, and a member opens it through WebDAV", async () => {
  const [owner, member] = [await newPage(), await newPage()];
  await logInThroughProvider(owner, { name: "olga", groups: ["Crew"] });
  const photo = await sampleImage(owner, "image/jpeg");
  await store(owner, "/olga/Camera/Harbour at Sunset.JPG", photo);

  await owner.keyboard.press("/");
  await owner.keyboard.type("sunset harb\n");
  await chooseFromMenu(owner, "Actions for Harbour at Sunset.JPG", "Copy");
  await button(owner.getByRole("dialog"), "olga").click();
  await button(owner, "New folder").click();
  await submit(owner, "Create", { Name: "Best of" });
  await see(owner, "Target: /olga/Best of");
  await pick(owner, "Copy here");
  await button(owner, "Harbour at Sunset.JPG /olga/Best of").waitFor();
  await checkAccessibility(owner);

  await owner.getByRole("link", { name: "Files", exact: true }).click();
  await chooseFromMenu(owner, "Actions for Best of", "Share");
  await owner.getByLabel("Share with").selectOption("group");
  await owner.getByLabel("Name", { exact: true }).fill("crew");
  await button(owner, "Add").click();
  await owner.getByLabel("Access of group crew").waitFor();
  await button(owner, "Close").click();
  await see(owner.getByRole("row", { name: "Best of" }), "Shared");

  await logInThroughProvider(member, { name: "milo", groups: ["Crew"] });
  await member.getByRole("link", { name: "Shared with me" }).click();
  await member.getByRole("link", { name: "Best of" }).click();
  await button(member, "Harbour at Sunset.JPG").click();
  await member.getByAltText("Preview of Harbour at Sunset.JPG").waitFor();
  await checkAccessibility(member);

  await visit(member, "keys");
  await button(member, "New key").click();
  await submit(member, "Create", { Name: "laptop", Path: "/" });
  const read = (label) => member.getByLabel(label, { exact: true }).inputValue();
  const headers = { Authorization: `Basic ${btoa(`${await read("Key ID")}:${await read("Secret")}`)}` };
  const drive = await read("WebDAV address");
  const listing = await fetch(`${drive}olga/Best%20of/`, { method: "PROPFIND", headers: { ...headers, Depth: "1" } });
  const [href] = /(?<=href>)[^<]*Sunset\.JPG/.exec(await listing.text());
  const opened = await fetch(new URL(href, drive), { headers });
  assert.ok(photo.equals(Buffer.from(await opened.arrayBuffer())));
  assert.equal((await fetch(`${drive}olga/Camera/Harbour%20at%20Sunset.JPG`, { headers })).status, 404);
});
