// Asks for the password, at the start and when the session ends.

import { send, sessionEvents } from "./api/http.js";
import { ask } from "./ui/dialogs.js";
import { fill, h } from "./ui/dom.js";
import { field, form, input } from "./ui/forms.js";
import { heading } from "./ui/heading.js";
import { brand } from "./ui/icons.js";

const passwordInput = () => input({ type: "password", autocomplete: "current-password", required: true });

/** @param {(session: import("./api/documents.js").Session) => void} onLogin */
export function loginPage(onLogin) {
  const user = input({ autocomplete: "username", required: true });
  const password = passwordInput();
  const submit = async () =>
    onLogin(await send("POST", "session", { user: user.value.trim(), password: password.value }));
  const login = form(
    [field("User", user), field("Password", password)],
    h("button", "button primary", "Log in"),
    submit,
  );
  const card = h("div", "card stack", heading("Log in", "Use your DBFS account."), login);
  const help = h("small", {}, "New installation? ", h("code", {}, "dbfs up"), " prints how to log in.");
  fill(document.body, h("main", "centred stack", brand(), card, help));
  user.focus();
}

/** Logs in again without a page load, which keeps the upload queue. @param {string} user @param {() => void} onLogin */
export function renewExpiredSessions(user, onLogin) {
  async function renew() {
    const password = passwordInput();
    const renewed = await ask({
      title: "Your session has ended",
      action: "Log in",
      fields: [field(`Password of ${user}`, password)],
      submit: () => send("POST", "session", { user, password: password.value }),
    });
    if (renewed) onLogin();
    else location.reload();
    renewExpiredSessions(user, onLogin);
  }
  sessionEvents.addEventListener("expired", renew, { once: true });
}
