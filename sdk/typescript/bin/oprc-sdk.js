#!/usr/bin/env node
// Builds the component of a class. It runs in a project with the folder `wit`, by a script of its package.json.
//   oprc-sdk types                       writes TypeScript declarations of wit/ to types/
//   oprc-sdk build SOURCE COMPONENT      SOURCE is the module whose default export is the class
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

import { generateGuestTypes } from "@bytecodealliance/jco-transpile";
import { componentize } from "componentize-qjs";
import { rolldown } from "rolldown";
import { transformSync } from "rolldown/utils";

import { stateSchema } from "./state_schema.js";
import { withTypesInInterface } from "./world_types.js";

const SDK_WIT = fileURLToPath(new URL("../wit", import.meta.url));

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

/** Makes the classes of stored values known to the SDK. Their modules need not export them. */
const registering = (classes) => ({
  name: "register-classes",
  transform(code, id) {
    const declared = classes.filter(({ file }) => resolve(file) === id);
    if (declared.length === 0) return null;
    const assignments = declared.map(({ name, variable }) => `oprcClasses$[${JSON.stringify(name)}] = ${variable};`);
    return [code, ';import { classes as oprcClasses$ } from "oprc-sdk/component";', ...assignments].join("\n");
  },
});

/** Turns the `async` functions of a module into generators, which use the promises of the SDK: see src/promise.js. */
const withoutAsync = {
  name: "without-async",
  transform: {
    filter: { code: /\basync\b/, moduleType: ["js", "ts"] },
    handler(code, id, { moduleType }) {
      const lowered = transformSync(id, code, { lang: moduleType, target: "es2016" });
      if (lowered.errors.length > 0) throw lowered.errors[0];
      return { code: lowered.code, moduleType: "js" };
    },
  },
};

async function bundle(code, classes) {
  const name = resolve("component.js");
  const build = await rolldown({
    input: name,
    platform: "neutral",
    external: /^(oprc|wasi):/,
    resolve: { mainFields: ["module", "main"] },
    plugins: [
      { name: "entry", resolveId: (id) => (id === name ? id : null), load: (id) => (id === name ? code : null) },
      registering(classes),
      withoutAsync,
    ],
  });
  const { output } = await build.generate({ format: "esm", codeSplitting: false });
  return output[0].code;
}

/** Whether the project has its own copy of the package in this file of the SDK. A second one would be an error. */
function hasPackage(sdkFile) {
  const [declaration] = readFileSync(sdkFile, "utf8").match(/^package .*;/m);
  const deps = join("wit", "deps");
  const files = readdirSync(deps, { recursive: true }).filter((file) => file.endsWith(".wit"));
  return files.some((file) => readFileSync(join(deps, file), "utf8").includes(declaration));
}

/** Copies wit/ and the packages of the SDK to a folder, as dependencies of the world `oprc:sdk/component`. */
function assembleWit(folder) {
  const packages = join(folder, "deps");
  for (const name of ["cli", "config", "http", "io", "random"]) {
    const file = join(SDK_WIT, `${name}.wit`);
    if (!hasPackage(file)) cpSync(file, join(packages, `oprc-sdk-${name}.wit`));
  }
  mkdirSync(join(packages, "guest"), { recursive: true });
  for (const name of readdirSync("wit").filter((name) => name.endsWith(".wit"))) {
    writeFileSync(join(packages, "guest", name), withTypesInInterface(readFileSync(join("wit", name), "utf8")));
  }
  cpSync(join("wit", "deps"), packages, { recursive: true });
  cpSync(join(SDK_WIT, "component.wit"), join(folder, "component.wit"));
}

async function build(source, component) {
  const names = exportedFunctions(await writeTypes());
  const { schema, classes } = stateSchema(source);
  const jsSource = await bundle(entry(source, names, schema), classes);
  const witPath = mkdtempSync(join(tmpdir(), "oprc-sdk-"));
  try {
    assembleWit(witPath);
    const built = await componentize({ witPath, jsSource, sync: true });
    mkdirSync(dirname(component), { recursive: true });
    writeFileSync(component, built.component);
  } finally {
    rmSync(witPath, { recursive: true });
  }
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
