// The settings for S3 clients that `dbfs key create --s3` prints, and the CA file that they may need.

import { get } from "../api/http.js";
import { h } from "../ui/dom.js";
import { describe } from "../ui/format.js";
import { copyField } from "../ui/forms.js";
import { icon } from "../ui/icons.js";

/** @import { CaCertificate, Session } from "../api/documents.js" */
/** @typedef {{access_key_id: string, secret_access_key: string}} Credentials */

const CA_FILE = "dbfs-ca.pem";
const BUNDLE_FILE = "dbfs-ca-bundle.pem";
/** A gateway of release 0.4.0 reports no region. Signatures may name any. */
const DEFAULT_REGION = "us-east-1";
/** Where Debian, Red Hat, SUSE, and Alpine or macOS keep the system's CA certificates. */
const SYSTEM_CA_FILES = [
  "/etc/ssl/certs/ca-certificates.crt",
  "/etc/pki/tls/certs/ca-bundle.crt",
  "/etc/ssl/ca-bundle.pem",
  "/etc/ssl/cert.pem",
];

/** The CA as PEM, or undefined if the clients need none. @param {Session} session */
export async function loadNeededCa({ s3_url, webdav_url }) {
  if (![s3_url, webdav_url].some((url) => url?.startsWith("https:"))) return undefined;
  /** @type {CaCertificate} */
  const { ca_pem, signs_gateway } = await get("ca");
  return signs_gateway ? ca_pem : undefined;
}

/** @param {Session} session @param {Credentials} key @param {string | Error} [ca] An error if it is unknown. */
export function s3Settings({ s3_url, s3_region }, key, ca) {
  const region = s3_region ?? DEFAULT_REGION;
  const pem = typeof ca === "string" && ca;
  const caFile = pem
    ? caDownload(pem)
    : ca && h("p", "notice warn", `Clients may need a CA file, which cannot be loaded. ${describe(ca)}`);
  if (!s3_url) return [caFile];
  const commands = shellCommands(s3_url, region, key, !!pem && s3_url.startsWith("https:"));
  return [
    copyField("S3 endpoint", s3_url),
    copyField("S3 region", region),
    caFile,
    copyField("Shell commands for boto3, s3fs and pyarrow", commands),
  ];
}

/** @param {string} pem */
function caDownload(pem) {
  const href = `data:application/x-pem-file,${encodeURIComponent(pem)}`;
  const link = h("a", { class: "button", href, download: CA_FILE }, icon("download"), "Download the CA file");
  const help = `Clients must trust this CA. Save it as ${CA_FILE}, in the folder where you run them.`;
  return h("div", "stack tight", h("div", "row", link), h("small", {}, help));
}

/** @param {string} value */
const quote = (value) => `'${value.replaceAll("'", "'\\''")}'`;

/** @param {string} url @param {string} region @param {Credentials} key @param {boolean} needsCa */
function shellCommands(url, region, key, needsCa) {
  const variables = {
    AWS_ENDPOINT_URL: url,
    AWS_REGION: region,
    AWS_DEFAULT_REGION: region,
    AWS_ACCESS_KEY_ID: key.access_key_id,
    AWS_SECRET_ACCESS_KEY: key.secret_access_key,
  };
  // pyarrow reads only SSL_CERT_FILE, which replaces the CAs of the whole process. The bundle keeps the public ones.
  const trust = [
    `{ cat ${SYSTEM_CA_FILES.join(" ")} 2>/dev/null || true; cat ${CA_FILE}; } > ${BUNDLE_FILE}`,
    `export AWS_CA_BUNDLE="$PWD/${BUNDLE_FILE}" SSL_CERT_FILE="$PWD/${BUNDLE_FILE}"`,
  ];
  const lines = [
    ...Object.entries(variables).map(([name, value]) => `export ${name}=${quote(value)}`),
    ...(needsCa ? trust : []),
    "unset AWS_SESSION_TOKEN AWS_ENDPOINT_URL_S3",
  ];
  return `${lines.join("\n")}\n`;
}
