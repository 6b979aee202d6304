// Makes a component of a module and a world, with QuickJS as the engine.
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

import { componentize } from "componentize-qjs";
import { rolldown } from "rolldown";
import { transformSync } from "rolldown/utils";

import { withTypesInInterface } from "./world_types.js";

const SDK_WIT = fileURLToPath(new URL("../wit", import.meta.url));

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
function hasPackage(wit, sdkFile) {
  const [declaration] = readFileSync(sdkFile, "utf8").match(/^package .*;/m);
  const deps = join(wit, "deps");
  const files = readdirSync(deps, { recursive: true }).filter((file) => file.endsWith(".wit"));
  return files.some((file) => readFileSync(join(deps, file), "utf8").includes(declaration));
}

/** Copies wit/ and the packages of the SDK to a folder, as dependencies of the world `oprc:sdk/component`. */
function assembleWit(wit, folder) {
  const packages = join(folder, "deps");
  for (const name of ["cli", "config", "http", "io", "random"]) {
    const file = join(SDK_WIT, `${name}.wit`);
    if (!hasPackage(wit, file)) cpSync(file, join(packages, `oprc-sdk-${name}.wit`));
  }
  mkdirSync(join(packages, "guest"), { recursive: true });
  for (const name of readdirSync(wit).filter((name) => name.endsWith(".wit"))) {
    writeFileSync(join(packages, "guest", name), withTypesInInterface(readFileSync(join(wit, name), "utf8")));
  }
  cpSync(join(wit, "deps"), packages, { recursive: true });
  cpSync(join(SDK_WIT, "component.wit"), join(folder, "component.wit"));
}

/**
 * Returns the bytes of the component. `entry` is the text of the module with its exports, and `classes` are those of stored values.
 * The folder `wit` has the world `local:guest/guest`, and the packages that it uses in `deps`.
 */
export async function buildComponent({ entry, classes, wit }) {
  const jsSource = await bundle(entry, classes);
  const witPath = mkdtempSync(join(tmpdir(), "oprc-sdk-"));
  try {
    assembleWit(wit, witPath);
    return (await componentize({ witPath, jsSource, sync: true })).component;
  } finally {
    rmSync(witPath, { recursive: true });
  }
}
