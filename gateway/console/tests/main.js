// The browser tests. tests/real/gateway/browser.rs starts an installation and runs this file.

import "./types.js";
import "./session.js";
import "./sso.js";
import "./sso-command.js";
import "./uploads.js";
import "./files.js";
import "./fate.js";
import "./handling.js";
import "./viewing.js";
import "./desktop.js";
import "./versions.js";
import "./snapshots.js";
import "./links.js";
import "./access.js";
import "./shares.js";
import "./team.js";
import "./projects.js";
import "./pages.js";
