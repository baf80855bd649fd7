// Accounts and their quotas.

import { get, queryString, send } from "../api/http.js";
import { button, createButton } from "../ui/buttons.js";
import { ask } from "../ui/dialogs.js";
import { h } from "../ui/dom.js";
import { badge, emptyState } from "../ui/feedback.js";
import { bytes, date, parseBytes } from "../ui/format.js";
import { checkbox, checkField, field, input } from "../ui/forms.js";
import { heading } from "../ui/heading.js";
import { table } from "../ui/table.js";
import { patchChanged } from "./changes.js";
import { limitInput, usage } from "./quota.js";
import { removeUser } from "./removal.js";

/** @import { User, UserDefaults } from "../api/documents.js" */

const newPassword = (required = true) => input({ type: "password", autocomplete: "new-password", required });

/** @param {import("../router.js").Context} context */
export function usersPage({ signal, user: caller }) {
  const { element, thenReload } = table({
    route: "users",
    signal,
    empty: emptyState("user", "No users", "Create an account for each person."),
    cells: (/** @type {User} */ user) => ({
      Name: h("strong", {}, user.name),
      Role: user.role === "admin" ? "Administrator" : "User",
      Login: user.single_sign_on ? badge("Single sign-on", "accent") : "Password",
      State: user.enabled ? badge("Enabled", "good") : badge("Disabled"),
      Storage: usage(user.used_bytes, user.quota_bytes),
      Created: date(user.created_millis),
    }),
    actions: (user) => [
      [`Access keys of ${user.name}`, "key", () => location.assign(`#/keys${queryString({ user: user.name })}`)],
      [`Share links of ${user.name}`, "link", () => location.assign(`#/shares${queryString({ user: user.name })}`)],
      [`Edit ${user.name}`, "edit", () => edit(user, caller)],
      [`Remove ${user.name}`, "trash", () => removeUser(user.name)],
    ],
  });
  const actions = h("div", "row", button("Default quota", editDefaults), createButton("New user", thenReload(create)));
  return [heading("Users", "Accounts, roles and quotas.", actions), element];
}

async function editDefaults() {
  /** @type {UserDefaults} */
  const before = await get("user-defaults");
  const quota = limitInput(before.quota_bytes);
  const help = "It applies to new users, also to those of single sign-on. Existing users keep their quotas.";
  return ask({
    title: "Default quota",
    action: "Save",
    fields: [field("Quota", quota, help)],
    submit: () => patchChanged("user-defaults", before, { quota_bytes: parseBytes(quota.value) }),
  });
}

/** @param {HTMLInputElement} admin */
const roleOf = (admin) => (admin.checked ? "admin" : "user");

async function create() {
  /** @type {UserDefaults} */
  const { quota_bytes: standard } = await get("user-defaults");
  const [name, password] = [input({ required: true }), newPassword()];
  const quota = input({ placeholder: "The default, or a size like 20 GiB" });
  const unlimited = checkbox();
  const admin = checkbox();
  unlimited.addEventListener("change", () => (quota.disabled = unlimited.checked));
  // Null means no limit. An undefined value is left out of the request, which selects the default.
  const quotaBytes = () => (unlimited.checked ? null : (parseBytes(quota.value) ?? undefined));
  return ask({
    title: "New user",
    action: "Create",
    fields: [
      field("Name", name, "The user gets a bucket with this name."),
      field("Password", password),
      field("Quota", quota, `Leave empty for the default: ${standard === null ? "no limit" : bytes(standard)}.`),
      checkField(unlimited, "No limit"),
      checkField(admin, "Administrator"),
    ],
    submit: () =>
      send("POST", "users", {
        name: name.value.trim(),
        password: password.value,
        role: roleOf(admin),
        quota_bytes: quotaBytes(),
      }),
  });
}

/** @param {User} user @param {string} caller */
function edit(user, caller) {
  const [enabled, password] = [checkbox(user.enabled), newPassword(false)];
  const quota = limitInput(user.quota_bytes);
  const admin = checkbox(user.role === "admin");
  const changes = () => ({
    quota_bytes: parseBytes(quota.value),
    role: roleOf(admin),
    enabled: enabled.checked,
    password: password.value || undefined,
  });
  // Callers change their own password in the account menu, which asks for the current one.
  const mayReset = !user.single_sign_on && user.name !== caller;
  return ask({
    title: `Edit ${user.name}`,
    action: "Save",
    fields: [
      field("Quota", quota),
      checkField(admin, "Administrator"),
      checkField(enabled, "May log in"),
      mayReset && field("New password", password, "Leave empty to keep it."),
    ],
    submit: () => patchChanged(`users/${user.name}`, user, changes()),
  });
}

/** Changes the caller's own password. @param {string} user */
export function changePassword(user) {
  const current = input({ type: "password", autocomplete: "current-password", required: true });
  const [password, repeated] = [newPassword(), newPassword()];
  async function submit() {
    if (password.value !== repeated.value) throw new Error("The passwords differ.");
    await send("PATCH", `users/${user}`, { current_password: current.value, password: password.value });
    await send("POST", "session", { user, password: password.value });
  }
  const fields = [
    field("Current password", current),
    field("New password", password, "Your other logins end."),
    field("Repeat the password", repeated),
  ];
  return ask({ title: "Change password", action: "Save", fields, submit });
}
