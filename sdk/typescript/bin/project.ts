// The project in the current directory.
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";

import { parse } from "smol-toml";

/** The keys of a `[class]` in oprc.toml that the build reads. */
type ManifestClass = { name?: string; component?: string };

/** The SDK's folder `wit`. This module runs from its folder `target/bin`. */
export const SDK_WIT = fileURLToPath(new URL("../../wit", import.meta.url));

/** Holds the derived WIT, the declaration that the test kit reads, and caches. */
export const BUILD_FOLDER = "target/oprc-sdk";

/**
 * Returns the `component` to build, by default the first one of oprc.toml, and the `names` of its
 * classes. Without a manifest there are no names.
 */
export function readManifest(component?: string): { component: string; names: string[] } {
  const classes = [
    existsSync("oprc.toml") ? (parse(readFileSync("oprc.toml", "utf8")).class ?? []) : [],
  ].flat() as ManifestClass[];
  const first = classes[0]?.component ?? component;
  if (!first) {
    throw new Error(
      "no oprc.toml in this directory names a component; run oprc-sdk build SOURCE COMPONENT",
    );
  }
  const namesOf = (path: string) =>
    classes
      .filter((it) => resolve(it.component ?? first) === resolve(path))
      .flatMap((it) => it.name || []);
  const names = namesOf(component ?? first);
  return { component: component ?? first, names: names.length > 0 ? names : namesOf(first) };
}

/**
 * Replaces a file in one step, because `oprc dev` and tests can build and read at the same time.
 */
export function writeFile(path: string, content: string | Uint8Array): void {
  mkdirSync(dirname(path), { recursive: true });
  const partial = `${path}.${process.pid}`;
  writeFileSync(partial, content);
  renameSync(partial, path);
}
