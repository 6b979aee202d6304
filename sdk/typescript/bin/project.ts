// The project in the current directory.
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";

import { parse } from "smol-toml";

/** The keys of a `[class]` in oprc.toml that the build reads. */
export interface ManifestClass {
  name?: string;
  component?: string;
  atomic?: string[];
  instances?: string;
  socket?: { on_connect?: string; on_message?: string; on_close?: string };
  trigger?: { call?: { class?: string; method?: string } }[];
  schedule?: { method?: string; function?: string }[];
}

/** What oprc.toml says about one build. */
export interface Manifest {
  component: string;
  /** The classes of that component. Without a manifest there are none. */
  names: string[];
  /** All classes, also those of other components. */
  classes: ManifestClass[];
}

/** The SDK's folder `wit`. This module runs from its folder `target/bin`. */
export const SDK_WIT = fileURLToPath(new URL("../../wit", import.meta.url));

/** Holds the derived WIT, the declaration that the test kit reads, and caches. */
export const BUILD_FOLDER = "target/oprc-sdk";

/** Reads a file of the user, without its byte order mark. Throws if it is not UTF-8. */
export function readText(path: string): string {
  const bytes = readFileSync(path);
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch (cause) {
    throw new Error(`${path} is not valid UTF-8; save the file as UTF-8`, { cause });
  }
}

/** False for a class with only external functions. If no class names one, the command does. */
function hasComponent({ component }: ManifestClass, _: number, all: ManifestClass[]): boolean {
  const path = component ?? all[0].component;
  return path === undefined
    ? all.every((it) => (it.component ?? "none") === "none")
    : path !== "none";
}

/** Reads oprc.toml for the build of `component`, by default its first one. */
export function readManifest(component?: string): Manifest {
  const classes = [
    existsSync("oprc.toml") ? (parse(readText("oprc.toml")).class ?? []) : [],
  ].flat() as ManifestClass[];
  const built = classes.filter(hasComponent);
  const first = built[0]?.component ?? component;
  if (!first) {
    throw new Error(
      "no oprc.toml in this directory names a component; run oprc-sdk build SOURCE COMPONENT",
    );
  }
  const namesOf = (path: string) =>
    built
      .filter((it) => resolve(it.component ?? first) === resolve(path))
      .flatMap((it) => it.name || []);
  const names = namesOf(component ?? first);
  return {
    component: component ?? first,
    names: names.length > 0 ? names : namesOf(first),
    classes,
  };
}

/**
 * The methods of a class that the platform calls because of the manifest, as it spells them: the
 * `hooks` of its socket, and those that are `triggered` or `scheduled`.
 */
export function calledByManifest(classes: ManifestClass[], className: string) {
  const own = classes.find(({ name = className }) => name === className);
  const { on_connect, on_message, on_close } = own?.socket ?? {};
  const triggered = classes
    .flatMap(({ trigger }) => trigger ?? [])
    .map(({ call }) => (call?.class === className ? call.method : undefined));
  const scheduled = [own?.schedule ?? []].flat().map((it) => it.method ?? it.function);
  const isName = (name: unknown) => typeof name === "string";
  return {
    hooks: [on_connect, on_message, on_close].filter(isName),
    triggered: triggered.filter(isName),
    scheduled: scheduled.filter(isName),
  };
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
