// Compiles the SDK to JavaScript and declarations in its folder `target`, unless that is current.
//
// The program `oprc` embeds the SDK's sources and is built without Node.js, so the compilation
// happens where the SDK is installed. This folder is JavaScript because it runs before that. Each
// file is compiled on its own and without a type check, by the bundler that the SDK needs anyway.
import { createHash } from "node:crypto";
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

const SDK = fileURLToPath(new URL("..", import.meta.url));
const OUTPUT = join(SDK, "target");
/** The hash of the sources that were compiled last. */
const STAMP = join(OUTPUT, "sources.sha256");

/** Returns the text of each module, by its path in the SDK. */
function readSources() {
  const paths = ["bin", "src"].flatMap((folder) => {
    const entries = readdirSync(join(SDK, folder), { encoding: "utf8", recursive: true });
    return entries.map((entry) => join(folder, entry));
  });
  const modules = paths.filter((path) => path.endsWith(".ts") && !path.endsWith(".d.ts"));
  return new Map(modules.toSorted().map((path) => [path, readFileSync(join(SDK, path), "utf8")]));
}

/**
 * Replaces a file in one step, because several builds can start at the same time.
 *
 * @param {string} path
 * @param {string} text
 */
function write(path, text) {
  const partial = `${path}.${process.pid}`;
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(partial, text);
  renameSync(partial, path);
}

/**
 * Restores the `/// <reference>` lines, which the compiler drops. Removes the marker `#private`,
 * which would make a class nominal, so that no test double could have its type.
 *
 * @param {string} declaration
 * @param {string} source
 */
function adjusted(declaration, source) {
  const references = source.match(/^\/\/\/ <reference .*/gm) ?? [];
  return [...references, declaration.replace(/^\s*#private;\n/gm, "")].join("\n");
}

/** @param {Map<string, string>} sources */
async function compile(sources) {
  const { transformSync } = await import("rolldown/utils");
  for (const [path, text] of sources) {
    // The public types refer only to the modules at the top of `src`.
    const isPublic = dirname(path) === "src";
    const { code, declaration, errors } = transformSync(path, text, {
      tsconfig: false,
      typescript: {
        onlyRemoveTypeImports: true,
        declaration: isPublic ? { stripInternal: true } : undefined,
      },
    });
    if (errors.length > 0) throw new Error(errors.map(({ message }) => message).join("\n"));

    const stem = join(OUTPUT, path.slice(0, -".ts".length));
    write(`${stem}.js`, code);
    if (declaration) write(`${stem}.d.ts`, adjusted(declaration, text));
  }
}

const current = readSources();
const hash = createHash("sha256")
  .update(readFileSync(new URL(import.meta.url)))
  .update(JSON.stringify([...current]))
  .digest("hex");

if (!existsSync(STAMP) || readFileSync(STAMP, "utf8") !== hash) {
  await compile(current);
  write(STAMP, hash);
}
