// A hand-written world in wit/: its declarations for TypeScript, and its functions.
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

import { camel } from "../src/names.js";
import { writeFile } from "./project.js";

/** The names of a world's functions in WIT, by those in camel case. */
export type WorldFunctions = Map<string, string | undefined>;

const WORLD_TYPES = "types/world.d.ts";

/** The texts of all WIT files in and below a folder. */
export function witTexts(folder: string): string[] {
  const files = readdirSync(folder, { encoding: "utf8", recursive: true }).filter((file) =>
    file.endsWith(".wit"),
  );
  return files.sort().map((file) => readFileSync(join(folder, file), "utf8"));
}

/** Writes the declarations of the world in `folder` to types/, and returns its functions. */
export async function readWorld(folder: string): Promise<WorldFunctions> {
  const wit = witTexts(folder).join("\n");
  // Generating them takes more than a second.
  const stamp = `// Generated from wit/, whose SHA-256 is ${createHash("sha256").update(wit).digest("hex")}\n`;
  if (!existsSync(WORLD_TYPES) || !readFileSync(WORLD_TYPES, "utf8").startsWith(stamp)) {
    await writeTypes(folder, stamp);
  }
  const functions = [
    ...readFileSync(WORLD_TYPES, "utf8").matchAll(
      /^ {2}export (?:function (\w+)\(|\{ _\w+ as (\w+) \};)/gm,
    ),
  ];
  if (functions.length === 0) throw new Error("the world in wit/ exports no functions");
  const witNames = new Map(
    [...wit.matchAll(/\bexport\s+%?([\w-]+)\s*:/g)].map(([, name]) => [camel(name), name]),
  );
  return new Map(
    functions.map(([, name, reserved]) => [name ?? reserved, witNames.get(name ?? reserved)]),
  );
}

async function writeTypes(folder: string, stamp: string): Promise<void> {
  const { generateGuestTypes } = await import("@bytecodealliance/jco-transpile");
  const files = await generateGuestTypes(folder, {
    name: "world",
    asyncImportsMayReturnSync: false,
    nominalResources: false,
    separateInterfaceTypes: false,
    typedErrorClasses: false,
  });
  for (const [name, text] of Object.entries(files)) {
    writeFile(join("types", name), stamp + withPlainArrays(Buffer.from(text).toString()));
  }
}

/**
 * The generated types have a typed array for each list of numbers, but a method gets one only for a
 * `list<u8>`.
 */
function withPlainArrays(declaration: string): string {
  return declaration
    .replace(/\bBig(Int|Uint)64Array\b/g, "Array<bigint>")
    .replace(/\b(Int8|(Int|Uint)(16|32)|Float(32|64))Array\b/g, "Array<number>");
}
