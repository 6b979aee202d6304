// The TypeScript compiler as a library. TypeScript 7 has no stable interface for tools yet, so this
// is TypeScript 6.
//
// V8 needs longer to compile its 9 MB than to run them on a small project, so the compiled code is
// cached. Node.js has `module.enableCompileCache` for this only from version 22.
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, relative, resolve } from "node:path";
import { Script } from "node:vm";

import type TS from "typescript6";

import { BUILD_FOLDER, writeFile } from "./project.js";

const require = createRequire(import.meta.url);
const filename = require.resolve("typescript6");
// V8 rejects the cache of another version of itself, but compares only the length of the source.
const cacheFile = join(
  BUILD_FOLDER,
  `typescript-${require("typescript6/package.json").version}.cache`,
);
const cachedData = existsSync(cacheFile) ? readFileSync(cacheFile) : undefined;
const code = `(function (exports, require, module, __filename, __dirname) {${readFileSync(filename)}\n})`;
const script = new Script(code, { filename, cachedData });
const loaded = { exports: {} };
script.runInThisContext()(
  loaded.exports,
  createRequire(filename),
  loaded,
  filename,
  dirname(filename),
);

export const ts = loaded.exports as typeof TS;

/**
 * To be called after the compiler has worked, because V8 compiles a function when it first runs.
 */
export function cacheCompiledCode(): void {
  if (!cachedData || script.cachedDataRejected) writeFile(cacheFile, script.createCachedData());
}

/** A position as `src/index.ts:12`. */
export const place = (file: TS.SourceFile, position: number): string =>
  `${relative(".", file.fileName)}:${file.getLineAndCharacterOfPosition(position).line + 1}`;

/** A mistake in the source, with its line and its remedy. */
export const errorAt = (node: TS.Node, problem: string, hint: string): Error =>
  new Error(`${place(node.getSourceFile(), node.getStart())}: ${problem}\nhint: ${hint}`);

/** Reads the module `source` and what it imports, with the options of the project. */
export function createProgram(source: string): TS.Program {
  const { config = {} } = ts.sys.fileExists("tsconfig.json")
    ? ts.readConfigFile("tsconfig.json", ts.sys.readFile)
    : {};
  const parsed = ts.parseJsonConfigFileContent(config, ts.sys, resolve("."));
  // Without `strict`, the types would not show where a value can be null.
  const options = { ...parsed.options, strict: true, strictNullChecks: true, allowJs: true };
  const host = ts.createCompilerHost(options);
  // Most of a library's declarations are comments, which the build does not need.
  const { ParseAll, ParseNone } = ts.JSDocParsingMode;
  const modeOf = (file: string) => (file.endsWith(".d.ts") ? ParseNone : ParseAll);
  host.getSourceFile = (file, settings: TS.CreateSourceFileOptions) => {
    const text = host.readFile(file);
    return text === undefined
      ? undefined
      : ts.createSourceFile(file, text, { ...settings, jsDocParsingMode: modeOf(file) });
  };
  return ts.createProgram(
    [resolve(source), ...parsed.fileNames.filter((file) => file.endsWith(".d.ts"))],
    options,
    host,
  );
}
