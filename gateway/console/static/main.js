// Starts the console: logs in, then shows the page that the URL's fragment names.

import { get, hasStatus } from "./api/http.js";
import { showOutage } from "./cluster/outage.js";
import { loginPage, renewExpiredSessions } from "./login.js";
import { startRouter } from "./router.js";
import { shell } from "./shell.js";
import { fill, h } from "./ui/dom.js";
import { errorState, toasts } from "./ui/feedback.js";
import { UploadQueue } from "./uploads/queue.js";
import { uploadTray } from "./uploads/tray.js";

/** @param {import("./api/documents.js").Session} session */
function start(session) {
  const { user, role, single_sign_on } = session;
  const account = { user, isAdmin: role === "admin", hasPassword: !single_sign_on, queue: new UploadQueue(user) };
  const main = h("main", { tabindex: 0 });
  fill(document.body, shell(account, main), uploadTray(account.queue), toasts);
  const showPage = startRouter(account, main);
  renewExpiredSessions(session, () => {
    showPage();
    account.queue.retryFailed();
  });
  account.queue.restore();
}

const OUTAGE_CHECK_MILLIS = 3000;

// The gateway waits a long time for a quorum before it gives up.
let outage = Promise.resolve(false);
const check = setTimeout(() => (outage = showOutage()), OUTAGE_CHECK_MILLIS);
try {
  const session = await get("session").finally(() => clearTimeout(check));
  if (!(await outage)) start(session);
} catch (error) {
  if (hasStatus(error, 401)) loginPage(start);
  else if (!(await outage) && !(await showOutage()))
    fill(
      document.body,
      h(
        "main",
        "centred stack",
        errorState(error, () => location.reload()),
      ),
    );
}
