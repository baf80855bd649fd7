// The top bar and the navigation around every page.

import { changePassword } from "./access/users.js";
import { queryString, send } from "./api/http.js";
import { folderUrl } from "./api/paths.js";
import { healthIndicator } from "./cluster/monitor.js";
import { currentRoute, SECTIONS } from "./router.js";
import { iconButton, openMenu } from "./ui/buttons.js";
import { confirmAction } from "./ui/dialogs.js";
import { h } from "./ui/dom.js";
import { input } from "./ui/forms.js";
import { brand, icon } from "./ui/icons.js";
import { toggleTheme } from "./ui/theme.js";
import { isFinished } from "./uploads/queue.js";

/** @import { Account } from "./router.js" */

/** @param {Account} account @param {HTMLElement} main */
export function shell(account, main) {
  const skip = h("button", { class: "visually-hidden", onclick: () => main.focus() }, "Skip to content");
  const toggle = iconButton("Navigation", "menu", () => showMenu(toggle.ariaExpanded !== "true"), "menu-toggle");
  const theme = iconButton("Switch theme", "theme", toggleTheme);
  const health = account.isAdmin && healthIndicator();
  const top = h("header", "topbar row", skip, toggle, brand(), searchBox(), health, theme, accountMenu(account));
  const sidebar = navigation(account);
  const frame = h("div", "shell", top, sidebar, main);
  /** @param {boolean} open */
  function showMenu(open) {
    toggle.ariaExpanded = String(frame.classList.toggle("menu-open", open));
  }
  for (const area of [sidebar, main]) area.addEventListener("click", () => showMenu(false));
  showMenu(false);
  return frame;
}

/** @param {Account} account */
function navigation({ user, isAdmin }) {
  const nav = h("nav", { class: "sidebar", "aria-label": "Pages" });
  for (const [section, pages] of Object.entries(SECTIONS)) {
    nav.append(h("small", {}, section));
    for (const { id, label, symbol } of pages.filter((page) => isAdmin || !page.admin)) {
      const link = h(
        "a",
        { class: "row", href: id === "files" ? folderUrl(`/${user}`) : `#/${id}` },
        icon(symbol),
        label,
      );
      const mark = () => (link.ariaCurrent = currentRoute().id === id ? "page" : null);
      addEventListener("hashchange", mark);
      mark();
      nav.append(link);
    }
  }
  return nav;
}

function searchBox() {
  const words = input({ type: "search", placeholder: "Search files", "aria-label": "Search files" });
  const form = h("form", { class: "search grow", role: "search" }, icon("search"), words);
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    location.hash = `#/search${queryString({ pattern: words.value.trim() })}`;
    form.reset();
  });
  addEventListener("keydown", (event) => {
    if (event.key !== "/" || event.target instanceof HTMLInputElement) return;
    event.preventDefault();
    words.focus();
  });
  return form;
}

/** @param {Account} account */
function accountMenu({ user, hasPassword, queue }) {
  async function logOut() {
    await queue.clear();
    await send("DELETE", "session");
    location.replace("/");
  }
  function confirmLogOut() {
    if ([...queue.uploads.values()].every(isFinished)) return logOut();
    return confirmAction("Log out", "now", "Your unfinished uploads are cancelled.", logOut);
  }
  const attributes = { class: "button account", "aria-label": `Account of ${user}`, "aria-haspopup": "menu" };
  const opener = h("button", attributes, icon("user"), h("span", "clip", user));
  /** @type {import("./ui/buttons.js").MenuItem[]} */
  const items = hasPassword ? [["Change password", "key", () => changePassword(user)]] : [];
  opener.addEventListener("click", () => openMenu(opener, [...items, ["Log out", "logout", confirmLogOut]]));
  return opener;
}
