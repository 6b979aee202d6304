// Makes a component of a module and a world, with QuickJS as the engine.
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { componentize } from "componentize-qjs";

import { framesOf, located } from "../src/runtime/stack.js";
import { bundle } from "./bundle.js";
import { SDK_WIT } from "./project.js";
import type { ValueClass } from "./schema.js";
import type { StepTypes } from "./steps.js";
import { withTypesInInterface } from "./world_types.js";

/** The files of the SDK's folder `wit` with packages that its worlds import. */
const PACKAGES = [
  "cli",
  "clocks",
  "config",
  "http",
  "io",
  "net",
  "primitives",
  "random",
  "sockets",
];

interface ComponentOptions {
  /** The text of the module with the exports. */
  entry: string;
  classes: ValueClass[];
  /** The folder with the world `local:guest/guest`, and the packages that it uses in `deps`. */
  wit: string;
  /** Undefined if the project has no workflows. */
  stepTypes?: StepTypes;
  /**
   * Most of the time goes into compiling the engine. This chooses its variant that is a third
   * smaller, and runs more slowly.
   */
  isDevelopment: boolean;
}

/**
 * Whether the project has its own copy of the package in this file of the SDK. A second one would
 * be an error.
 */
function hasPackage(wit: string, sdkFile: string): boolean {
  const [declaration] = readFileSync(sdkFile, "utf8").match(/^package .*;/m)!;
  const deps = join(wit, "deps");
  const files = readdirSync(deps, { encoding: "utf8", recursive: true }).filter((file) =>
    file.endsWith(".wit"),
  );
  return files.some((file) => readFileSync(join(deps, file), "utf8").includes(declaration));
}

/**
 * Copies wit/ and the packages of the SDK to a folder, as dependencies of the world
 * `oprc:sdk/component`.
 */
function assembleWit(wit: string, folder: string, usesPromises: boolean): void {
  const packages = join(folder, "deps");
  for (const name of PACKAGES) {
    const file = join(SDK_WIT, `${name}.wit`);
    if (!hasPackage(wit, file)) cpSync(file, join(packages, `oprc-sdk-${name}.wit`));
  }
  mkdirSync(join(packages, "guest"), { recursive: true });
  for (const name of readdirSync(wit).filter((file) => file.endsWith(".wit"))) {
    // QuickJS runs the jobs of promises only in an `async func`
    const text = readFileSync(join(wit, name), "utf8").replace(
      /:\s*(async\s+)?func\s*\(/g,
      usesPromises ? ": async func(" : ": func(",
    );
    writeFileSync(join(packages, "guest", name), withTypesInInterface(text));
  }
  cpSync(join(wit, "deps"), packages, { recursive: true });
}

/** The SDK's worlds, without the imports that are marked `if used` and that `code` does not use. */
function worldsFor(code: string): string {
  const worlds = readFileSync(join(SDK_WIT, "component.wit"), "utf8");
  return worlds.replace(/import (\S+); \/\/ if used/g, (line, name) =>
    code.includes(`"${name}"`) ? line : "",
  );
}

/** Returns the bytes of the component. */
export async function buildComponent({
  entry,
  classes,
  wit,
  stepTypes,
  isDevelopment,
}: ComponentOptions): Promise<Uint8Array> {
  const { code, table, usesPromises, servesHttp } = await bundle(entry, classes, stepTypes);
  const witPath = mkdtempSync(join(tmpdir(), "oprc-sdk-"));
  try {
    assembleWit(wit, witPath, usesPromises);
    writeFileSync(join(witPath, "component.wit"), worldsFor(code));
    const methodsWorld = usesPromises ? "async-component" : "component";
    const world = servesHttp ? "http-component" : methodsWorld;
    return (
      await componentize({
        witPath,
        world,
        jsSource: code,
        sync: !usesPromises,
        optSize: isDevelopment,
      })
    ).component;
  } catch (error) {
    const report = (error as Error).message;
    // an exception at the top level of a module
    const [, message] =
      /Failed to (?:finish JavaScript module evaluation|declare JavaScript module): (?:Error: )?([^]*?)(?:\n +at |$)/.exec(
        report,
      ) ?? [];
    throw message ? new Error(located(message, framesOf(report, table))) : error;
  } finally {
    rmSync(witPath, { recursive: true });
  }
}
