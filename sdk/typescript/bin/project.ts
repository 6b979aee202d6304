// The project in the current directory.
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { dirname, resolve } from "node:path";

import { parse } from "smol-toml";

/** Holds the derived WIT, the declaration that the test kit reads, and caches. */
export const BUILD_FOLDER = "target/oprc-sdk";

/**
 * Returns the `component` to build, by default the first one of oprc.toml, and the `names` of its classes. Without a manifest there
 * are no names.
 */
export function readManifest(component) {
  const classes = [existsSync("oprc.toml") ? (parse(readFileSync("oprc.toml", "utf8")).class ?? []) : []].flat();
  const first = classes[0]?.component ?? component;
  if (!first) throw new Error("no oprc.toml in this directory names a component; run oprc-sdk build SOURCE COMPONENT");
  const namesOf = (path) => classes.filter((it) => it.name && resolve(it.component ?? first) === resolve(path)).map((it) => it.name);
  const names = namesOf(component ?? first);
  return { component: component ?? first, names: names.length > 0 ? names : namesOf(first) };
}

/** Replaces a file in one step, because `oprc dev` and tests can build and read at the same time. */
export function writeFile(path, content) {
  mkdirSync(dirname(path), { recursive: true });
  const partial = `${path}.${process.pid}`;
  writeFileSync(partial, content);
  renameSync(partial, path);
}
