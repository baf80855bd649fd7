// Compiles each dashboard as a TypeScript literal, for which the compiler also refuses unknown fields.

import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

// An import would first scan the whole compiler for its exports.
const ts = createRequire(import.meta.url)("typescript");

const DASHBOARDS = new URL("../../../../monitoring/dashboards/", import.meta.url);
const OPTIONS = {
  strict: true,
  skipLibCheck: true,
  lib: ["lib.es5.d.ts"],
  types: [],
  module: ts.ModuleKind.ESNext,
  moduleResolution: ts.ModuleResolutionKind.Bundler,
};

/** Replacements in the overview that the check must refuse. */
const MISTAKES = [
  ['"graphTooltip": 1', '"graphTooltip": 7'],
  ['"description":', '"descripton":'],
  ['"legendFormat":', '"legend":'],
  ['"includeAll":', '"includesAll":'],
  ['"type":"stat"', '"type":"timeseries"'],
  ['"colorMode":"value"', '"colorMode":"values"'],
  ['"sort":"desc"', '"sort":"down"'],
  ['"match":"null+nan"', '"match":"none"'],
  ['"unit":"s"', '"unit":"seconds"'],
  ['"instant":true', '"instant":"true"'],
];

/** Returns the compiler's errors for each JSON text. */
function findErrors(texts) {
  const sources = new Map(
    texts.map((text, index) => [
      fileURLToPath(new URL(`${index}.ts`, import.meta.url)),
      `export const dashboard: import("./dashboard").Dashboard = ${text}`,
    ]),
  );
  const host = ts.createCompilerHost(OPTIONS);
  host.readFile = (path) => sources.get(path) ?? ts.sys.readFile(path);
  const program = ts.createProgram([...sources.keys()], OPTIONS, host);
  return [...sources.keys()].map((path) => ts.getPreEmitDiagnostics(program, program.getSourceFile(path)));
}

const read = (name) => readFileSync(new URL(name, DASHBOARDS), "utf8");
const names = readdirSync(DASHBOARDS);
const broken = MISTAKES.map(([right, wrong]) => read("overview.json").replace(right, wrong));
const errors = findErrors([...names.map(read), ...broken]);

for (const name of names) {
  for (const { file, start, messageText } of errors.shift()) {
    const line = (file?.getLineAndCharacterOfPosition(start).line ?? 0) + 1;
    console.error(`monitoring/dashboards/${name}:${line}: ${ts.flattenDiagnosticMessageText(messageText, "\n")}`);
    process.exitCode = 1;
  }
}
for (const [, wrong] of MISTAKES) {
  assert.notEqual(errors.shift().length, 0, `the check accepts ${wrong}`);
}
console.log(`checked ${names.length} dashboards`);
