// Generates documents.d.ts from a gateway's OpenAPI document: `npm run types -- http://127.0.0.1:PORT`.

import { writeFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import generate, { astToString } from "openapi-typescript";

export const TYPES = new URL("../static/api/documents.d.ts", import.meta.url);
const HEADER = "// Generated from /openapi.json by `npm run types`. Do not edit.\n\n";

/** The console needs only the schemas. Their descriptions would double the file. */
export async function typesOf(gateway) {
  const { openapi, info, components } = await (await fetch(`${gateway}/openapi.json`)).json();
  const document = { openapi, info, components: { schemas: components.schemas } };
  const nodes = await generate(document, {
    defaultNonNullable: false,
    rootTypes: true,
    rootTypesNoSchemaPrefix: true,
    silent: true,
  });
  return HEADER + astToString(nodes, { formatOptions: { removeComments: true } });
}

if (process.argv[1] === fileURLToPath(import.meta.url)) await writeFile(TYPES, await typesOf(process.argv[2]));
