// Makes a component of a module and a world, with QuickJS as the engine.
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { componentize, type ComponentizeOpts } from "componentize-qjs";

import { requestedRanks, type Ranks } from "../src/intl/build_order.js";
import {
  calleeMessage,
  framesOf,
  located,
  NOT_A_FUNCTION,
  type SourceTable,
} from "../src/runtime/stack.js";
import { bundle } from "./bundle.js";
import { SDK_WIT } from "./project.js";
import { relinked } from "./relink.js";
import type { ValueClass } from "./schema.js";
import { withStackLimit } from "./stack_limit.js";
import type { StepTypes } from "./steps.js";

/** The files of the SDK's folder `wit` with packages that its worlds import, except odgm.wit. */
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
  /** The text of the package `local:guest`, with the world `guest`. */
  world: string;
  /** Undefined if the project has no workflows. */
  stepTypes?: StepTypes;
  /**
   * Most of the time goes into compiling the engine. This chooses its variant that is a third
   * smaller, and runs more slowly.
   */
  isDevelopment: boolean;
}

/** A function that a later version of its package has added. The group is its name. */
const LATER_FUNCTION = /@since\(.*\)\s+([\w-]+): func[^;]*;/g;

/**
 * The package `oprc:odgm` without the later functions that the component does not call. The engine
 * imports all functions of an interface, and each later one needs a newer cluster version.
 */
function odgmPackage(queries: boolean): string {
  return readFileSync(join(SDK_WIT, "odgm.wit"), "utf8").replace(LATER_FUNCTION, (item, name) =>
    queries && name === "run-query" ? item : "",
  );
}

/** Writes the dependencies of the world `oprc:sdk/component` to a folder. */
function assembleWit(world: string, folder: string, usesPromises: boolean, queries: boolean): void {
  const packages = join(folder, "deps");
  mkdirSync(packages);
  for (const name of PACKAGES) cpSync(join(SDK_WIT, `${name}.wit`), join(packages, `${name}.wit`));
  writeFileSync(join(packages, "odgm.wit"), odgmPackage(queries));
  // QuickJS runs the jobs of promises only in an `async func`
  const text = usesPromises ? world.replaceAll(": func(", ": async func(") : world;
  writeFileSync(join(packages, "guest.wit"), text);
}

/** The SDK's worlds, without the lines whose conditions do not hold for this `code`. */
function worldsFor(code: string, authorizes: boolean): string {
  return readFileSync(join(SDK_WIT, "component.wit"), "utf8")
    .replace(/import (\S+); \/\/ if used/g, (line, name) =>
      code.includes(`"${name}"`) ? line : "",
    )
    .replace(/.*\/\/ if a class has `authorize`/, (line) => (authorizes ? line : ""));
}

/** Each run after the first has the order of more texts; see src/intl/build_order.ts. */
const RUNS_MAX = 5;
/** The report of an exception at the top level of a module. */
const EXCEPTION =
  /Failed to (?:finish JavaScript module evaluation|declare JavaScript module): (?:Error: )?([^]*?)(?:\n +at |$)/;

/**
 * The engine frees the text of an imported module when it has compiled it. That of the entry would
 * stay in the snapshot twice.
 */
const ENTRY = 'import "./table.js"; export * from "./bundle.js";';

/**
 * Runs the top level of the bundle, and returns a component that starts from the result. The
 * modules are written to the folder of the WIT.
 */
async function snapshot(
  options: Omit<ComponentizeOpts, "jsSource">,
  code: string,
  table: SourceTable,
): Promise<Buffer> {
  const moduleRoot = options.witPath;
  const jsPath = join(moduleRoot, "entry.js");
  writeFileSync(jsPath, ENTRY);
  writeFileSync(
    join(moduleRoot, "table.js"),
    `Object.defineProperty(globalThis, "oprcSourceTable$", { value: ${JSON.stringify(table)} });`,
  );

  let ranks: Ranks | undefined = {};
  for (let run = 0; run < RUNS_MAX; run++) {
    const lines = [
      code,
      `function oprcRanks$() { return ${JSON.stringify(ranks)}; }`,
      "globalThis.oprcRequestRanks$?.();",
    ];
    writeFileSync(join(moduleRoot, "bundle.js"), lines.join("\n"));
    try {
      return (await componentize({ ...options, jsSource: ENTRY, jsPath, moduleRoot })).component;
    } catch (error) {
      const report = (error as Error).message;
      const message = EXCEPTION.exec(report)?.[1];
      if (!message) throw error;

      ranks = requestedRanks(message);
      if (ranks) continue;
      const named = message === NOT_A_FUNCTION ? calleeMessage(report, table) : message;
      throw new Error(located(named, framesOf(report, table)), { cause: error });
    }
  }
  throw new Error(
    "the top level of a module compares other texts in each run; use localeCompare and Intl.Collator in a method",
  );
}

/** Returns the bytes of the component, in parts. */
export async function buildComponent({
  entry,
  classes,
  world: guestWorld,
  stepTypes,
  isDevelopment,
}: ComponentOptions): Promise<Buffer[]> {
  const { code, table, usesPromises, servesHttp, authorizes, queries } = await bundle(
    entry,
    classes,
    stepTypes,
  );
  const witPath = mkdtempSync(join(tmpdir(), "oprc-sdk-"));
  try {
    assembleWit(guestWorld, witPath, usesPromises, queries);
    writeFileSync(join(witPath, "component.wit"), worldsFor(code, authorizes));
    const methodsWorld = usesPromises ? "async-component" : "component";
    const world = servesHttp ? "http-component" : methodsWorld;
    const options = { witPath, world, sync: !usesPromises, optSize: isDevelopment };
    const built = await snapshot(options, code, table);
    // Relinking only makes calls faster, and depends on the version of the engine.
    return withStackLimit(process.env.OPRC_ENGINE_TUNING === "0" ? built : await relinked(built));
  } finally {
    rmSync(witPath, { recursive: true });
  }
}
