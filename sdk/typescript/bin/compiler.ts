// The TypeScript compiler as a library. This is TypeScript 6: version 7 has a different API, which
// talks to the native compiler in another process.
//
// V8 needs longer to compile its 9 MB than to run them on a small project, so the compiled code is
// cached. With `module.enableCompileCache` instead, the compiler needs a sixth more processor time.
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, relative, resolve } from "node:path";
import { Script } from "node:vm";

import type TS from "typescript6";

import { noteFile, noteInput } from "./inputs.js";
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

let isCached = cachedData !== undefined && !script.cachedDataRejected;
/** The files that this process has parsed, by their paths. The checker has also bound them. */
const sourceFiles = new Map<string, TS.SourceFile>();
/** The last program for each source, which knows where its imports lead. */
const programs = new Map<string, TS.Program>();
/** The input with the options and the files of tsconfig.json. */
const CONFIGURATION = "the configuration of TypeScript";

/**
 * To be called after the compiler has worked, because V8 compiles a function when it first runs.
 */
export function cacheCompiledCode(): void {
  if (!isCached) writeFile(cacheFile, script.createCachedData());
  isCached = true;
}

/** A position as `src/index.ts:12`. */
export const place = (file: TS.SourceFile, position: number): string =>
  `${relative(".", file.fileName)}:${file.getLineAndCharacterOfPosition(position).line + 1}`;

/** A mistake in the source, with its line and its remedy. */
export const errorAt = (node: TS.Node, problem: string, hint: string): Error =>
  new Error(`${place(node.getSourceFile(), node.getStart())}: ${problem}\nhint: ${hint}`);

/** The options of the project, and its files with declarations. */
function readConfiguration(): { options: TS.CompilerOptions; declarations: string[] } {
  const { config = {} } = ts.sys.fileExists("tsconfig.json")
    ? ts.readConfigFile("tsconfig.json", ts.sys.readFile)
    : {};
  const parsed = ts.parseJsonConfigFileContent(config, ts.sys, resolve("."));
  return {
    // Without `strict`, the types would not show where a value can be null.
    options: { ...parsed.options, strict: true, strictNullChecks: true, allowJs: true },
    declarations: parsed.fileNames.filter((file) => file.endsWith(".d.ts")),
  };
}

/** A host that notes each path which it looks at, and parses each file once. */
function createHost(options: TS.CompilerOptions): TS.CompilerHost {
  const host = ts.createCompilerHost(options);
  const noting =
    <T>(look: (path: string) => T) =>
    (path: string) => (noteFile(path), look(path));
  host.fileExists = noting(host.fileExists);
  host.directoryExists = noting(host.directoryExists!);
  host.readFile = noting(host.readFile);

  // Most of a library's declarations are comments, which the build does not need.
  const { ParseAll, ParseNone } = ts.JSDocParsingMode;
  host.getSourceFile = (file, settings: TS.CreateSourceFileOptions) => {
    const text = sourceFiles.has(file) ? undefined : host.readFile(file);
    if (text !== undefined) {
      const jsDocParsingMode = file.endsWith(".d.ts") ? ParseNone : ParseAll;
      sourceFiles.set(file, ts.createSourceFile(file, text, { ...settings, jsDocParsingMode }));
    }
    return sourceFiles.get(file);
  };
  return host;
}

/** Reads the module `source` and what it imports, with the options of the project. */
export function createProgram(source: string): TS.Program {
  noteInput(CONFIGURATION, () => JSON.stringify(readConfiguration()));
  const { options, declarations } = readConfiguration();
  const roots = [resolve(source), ...declarations];
  const program = ts.createProgram(roots, options, createHost(options), programs.get(source));
  programs.set(source, program);
  return program;
}

/** Drops what depends on these inputs. */
export function forgetSources(changed: string[]): void {
  const isEdit = (path: string) => sourceFiles.has(path) && existsSync(path);
  // After any other change, an import may lead to another file.
  if (!changed.every(isEdit)) programs.clear();
  // These decide how a file is parsed.
  if (changed.some((name) => name === CONFIGURATION || name.endsWith("package.json"))) {
    sourceFiles.clear();
  }
  for (const path of changed) sourceFiles.delete(path);
}

/** Checks the last program of `source`, except for the declarations of packages. */
export function hasTypeErrors(source: string): boolean {
  const program = programs.get(source)!;
  const files = program.getSourceFiles().filter((it) => !it.fileName.includes("/node_modules/"));
  return files.some((file) => program.getSemanticDiagnostics(file).length > 0);
}
