// Asks for the password or leads to the identity provider, at the start and when the session ends.

import { get, queryString, send, sessionEvents } from "./api/http.js";
import { button } from "./ui/buttons.js";
import { ask } from "./ui/dialogs.js";
import { fill, h } from "./ui/dom.js";
import { capitalize } from "./ui/format.js";
import { field, form, input } from "./ui/forms.js";
import { heading } from "./ui/heading.js";
import { brand } from "./ui/icons.js";

/** @import { Session } from "./api/documents.js" */

const passwordInput = () => input({ type: "password", autocomplete: "current-password", required: true });

const goToProvider = () => location.assign(`/sso/login${queryString({ next: location.hash.slice(1) })}`);

/** The gateway leaves the reason for a failed single sign-on in a cookie. It is shown only once. */
function takeFailure() {
  const reason = new URLSearchParams(document.cookie.match(/(?:^|; )(dbfs_sso_failure=[^;]*)/)?.[1]).get(
    "dbfs_sso_failure",
  );
  document.cookie = "dbfs_sso_failure=; Path=/; Max-Age=0";
  return reason && `Single sign-on failed. ${capitalize(reason)}.`;
}
const failure = takeFailure();

/** Passwords must work even if this request fails. @param {HTMLElement} passwordForm */
async function offerProvider(passwordForm) {
  const { provider } = await get("sso").catch(() => ({}));
  if (provider) passwordForm.after(button(`Log in with ${provider}`, goToProvider, { symbol: "shield" }));
}

/** @param {(session: Session) => void} onLogin */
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
  const notice = failure && h("p", { class: "notice bad", role: "alert" }, failure);
  const card = h("div", "card stack", heading("Log in", "Use your DBFS account."), notice, login);
  const help = h("small", {}, "New installation? ", h("code", {}, "dbfs up"), " prints how to log in.");
  fill(document.body, h("main", "centred stack", brand(), card, help));
  user.focus();
  offerProvider(login);
}

/**
 * Logs in again. A password needs no page load, which keeps the upload queue.
 * @param {Session} session @param {() => void} onLogin
 */
export function renewExpiredSessions(session, onLogin) {
  const { user, single_sign_on } = session;
  async function renew() {
    if (single_sign_on) {
      const fields = [h("p", {}, "Log in again through single sign-on. You then return to this page.")];
      return (await ask({ title: "Your session has ended", action: "Log in", fields }))
        ? goToProvider()
        : location.reload();
    }
    const password = passwordInput();
    const renewed = await ask({
      title: "Your session has ended",
      action: "Log in",
      fields: [field(`Password of ${user}`, password)],
      submit: () => send("POST", "session", { user, password: password.value }),
    });
    if (renewed) onLogin();
    else location.reload();
    renewExpiredSessions(session, onLogin);
  }
  sessionEvents.addEventListener("expired", renew, { once: true });
}
