#!/usr/bin/env node
// Builds the component of a class. It runs in a project with the folder `wit`, by a script of its package.json.
//   oprc-sdk types                       writes TypeScript declarations of wit/ to types/
//   oprc-sdk build SOURCE COMPONENT      SOURCE is the module whose default export is the class
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";

import { generateGuestTypes } from "@bytecodealliance/jco-transpile";

import { buildComponent } from "./componentize.js";
import { stateSchema } from "./state_schema.js";

/** Writes the declarations, and returns that of the world. */
async function writeTypes() {
  const files = await generateGuestTypes("wit", {
    name: "world",
    asyncImportsMayReturnSync: false,
    nominalResources: false,
    separateInterfaceTypes: false,
    typedErrorClasses: false,
  });
  for (const [name, text] of Object.entries(files)) {
    const path = join("types", name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, withPlainArrays(Buffer.from(text).toString()));
  }
  return Buffer.from(files["world.d.ts"]).toString();
}

/** The generated types have a typed array for each list of numbers, but a method gets one only for a `list<u8>`. */
function withPlainArrays(declaration) {
  return declaration
    .replace(/\bBig(Int|Uint)64Array\b/g, "Array<bigint>")
    .replace(/\b(Int8|(Int|Uint)(16|32)|Float(32|64))Array\b/g, "Array<number>");
}

/** Names of the functions that the world exports, in camel case. */
function exportedFunctions(declaration) {
  const names = [...declaration.matchAll(/^ {2}export (?:function (\w+)\(|\{ _\w+ as (\w+) \};)/gm)];
  if (names.length === 0) throw new Error("the world in wit/ exports no functions");
  return names.map(([, name, reserved]) => name ?? reserved);
}

/** The module that the component consists of: it connects the methods of the class to the exports of the world. */
function entry(source, names, schema) {
  return [
    'import { connect } from "oprc-sdk/component";',
    `import Class from ${JSON.stringify(resolve(source))};`,
    `const { method, state } = connect(Class, JSON.parse(${JSON.stringify(JSON.stringify(schema))}));`,
    // reserved words such as `delete` can be names of exports, but not of variables
    ...names.map((name, index) => `const export${index} = method("${name}");`),
    `export { state as storedState, ${names.map((name, index) => `export${index} as ${name}`).join(", ")} };`,
  ].join("\n");
}

async function build(source, component) {
  const names = exportedFunctions(await writeTypes());
  const { schema, classes } = stateSchema(source);
  const bytes = await buildComponent({ entry: entry(source, names, schema), classes, wit: "wit" });
  mkdirSync(dirname(component), { recursive: true });
  writeFileSync(component, bytes);
  console.log(`built ${component}`);
}

const [command, ...args] = process.argv.slice(2);
try {
  if (command === "types" && args.length === 0) await writeTypes();
  else if (command === "build" && args.length === 2) await build(...args);
  else throw new Error("usage: oprc-sdk types, or oprc-sdk build SOURCE COMPONENT");
} catch (error) {
  console.error(`error: ${error.message}`);
  if (error.message.includes("invalid character in identifier")) {
    console.error("hint: names in wit/world.wit are lower case with hyphens: write add-tags for the method addTags");
  }
  process.exitCode = 1;
}
