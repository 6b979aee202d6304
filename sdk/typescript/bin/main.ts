// Builds the component of the project in the current directory.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";

import { carrierSignature, type Declared, type DeclaredMethod } from "../src/declaration.js";
import { camel } from "../src/names.js";
import { interfaceName, printWorld } from "./derived_world.js";
import { sdkModule } from "./platform.js";
import { BUILD_FOLDER, readManifest, SDK_WIT, writeFile, type Manifest } from "./project.js";
import { publishedSchema } from "./published_schema.js";
import { readWorld, witTexts, type WorldFunctions } from "./written_world.js";

const USAGE = `usage: oprc-sdk build [--check] [SOURCE [COMPONENT]]
  SOURCE exports the classes; by default src/index.ts. COMPONENT is by default that of oprc.toml. --check also runs tsc.
or: oprc-sdk types
  writes the declarations of a hand-written wit/world.wit to types/`;

const hasWrittenWorld = existsSync("wit/world.wit");
const isDevelopment = process.env.OPRC_DEV === "1";

/** `wit` is a temporary folder with the WIT of the project. */
async function build(
  wit: string,
  check: boolean | undefined,
  source = "src/index.ts",
  output?: string,
): Promise<void> {
  const manifest = readManifest(output);
  const { component, names } = manifest;
  if (hasWrittenWorld && names.length > 1) {
    throw new Error("wit/world.wit describes one class; remove it to build several");
  }
  const world = hasWrittenWorld ? await readWorld(wit) : undefined;
  const typeCheck = check ? checkTypes() : undefined;
  // The compiler prints its errors first, because they can be the cause of that of the build.
  const [checked, built] = await Promise.allSettled([
    typeCheck,
    compile(wit, source, manifest, world),
  ]);
  if (built.status === "rejected") throw built.reason;
  if (checked.status === "rejected") throw checked.reason;
  const { bytes, classes } = built.value;
  writeFile(join(BUILD_FOLDER, "declaration.json"), JSON.stringify({ classes }));
  const sections = [customSection("oprc:classes", JSON.stringify(describeClasses(classes, world)))];
  // `oprc deploy` rejects a component that ends with this section
  if (isDevelopment) sections.push(customSection("oprc:development", ""));
  writeFile(component, Buffer.concat([bytes, ...sections]));
  console.log(`built ${component}`);
}

async function compile(wit: string, source: string, manifest: Manifest, world?: WorldFunctions) {
  const [{ readDeclaration }, { buildComponent }] = await Promise.all([
    import("./declaration.js"),
    import("./componentize.js"),
  ]);
  const { classes, callees, stepTypes, valueClasses, notes, unlisted } = readDeclaration(
    source,
    manifest.names,
    world && [...world.keys()],
    manifest.classes,
  );
  for (const note of notes) console.error(`note: ${note}`);
  for (const name of unlisted) {
    console.error(
      `warning: ${source} exports the class ${name}, but oprc.toml lacks it, so it is not deployed\n` +
        `hint: give each class a table [[class]], this one with name = "${name}"`,
    );
  }
  if (!world) {
    for (const { methods } of Object.values(classes)) {
      for (const [name, method] of Object.entries(methods)) {
        method.signature = carrierSignature(name, method.types!);
      }
    }
    for (const folder of [wit, BUILD_FOLDER]) {
      writeFile(join(folder, "world.wit"), printWorld(classes));
    }
  }
  const hasWorkflows = Object.values(classes).some(({ methods }) =>
    Object.values(methods).some((method) => method.workflow),
  );
  const bytes = await buildComponent({
    entry: entry(source, { classes, callees }),
    classes: valueClasses,
    wit,
    stepTypes: hasWorkflows ? stepTypes : undefined,
    isDevelopment,
  });
  return { classes, bytes };
}

/** Runs the compiler of the project, which prints the errors. */
async function checkTypes(): Promise<void> {
  const tsc = join(
    createRequire(resolve("package.json")).resolve("typescript/package.json"),
    "../bin/tsc",
  );
  const [status] = await once(
    spawn(process.execPath, [tsc, "--noEmit"], { stdio: "inherit" }),
    "exit",
  );
  if (status !== 0) throw new Error("the type check has failed");
}

/**
 * The module that the component consists of: it connects the methods of the classes to the exports
 * of the world.
 */
function entry(source: string, declaration: Declared): string {
  const quoted = JSON.stringify;
  const classes = Object.entries(declaration.classes);
  const exports = classes.flatMap(([className, { methods }]) => {
    const method = (name: string) => `method(${quoted(className)}, ${quoted(name)})`;
    if (hasWrittenWorld) return Object.keys(methods).map((name) => [name, method(name)]);
    const members = Object.entries(methods).map(
      ([name, { signature }]) => `${camel(signature!.name)}: ${method(name)}`,
    );
    return [[camel(interfaceName(className)), `{ ${members.join(", ")} }`]];
  });
  const constructors = classes.map(([name], index) => `${quoted(name)}: Class${index}`);
  return [
    'import { connect } from "oprc-sdk/component";',
    ...classes.map(([, { exportName }], index) =>
      exportName
        ? `import { ${exportName} as Class${index} } from ${quoted(resolve(source))};`
        : `class Class${index} {}`,
    ),
    `const { method, handlerOwner, modelOf, state } = connect({ ${constructors.join(", ")} }, JSON.parse(${quoted(quoted(declaration))}));`,
    "export { state as storedState };",
    ...handlerExport(source, declaration),
    ...authorizationExport(declaration),
    // reserved words such as `delete` can be names of exports, but not of variables
    ...exports.map(
      ([name, value], index) =>
        `const export${index} = ${value};\nexport { export${index} as ${name} };`,
    ),
  ].join("\n");
}

/** The lines of the entry that export `wasi:http/handler`, if a class has a handler. */
function handlerExport(source: string, { classes }: Declared): string[] {
  const owners = Object.values(classes).flatMap(({ handler }) => handler ?? []);
  if (owners.length === 0) return [];
  return [
    `import { httpHandler } from ${JSON.stringify(sdkModule("web/handler"))};`,
    owners.includes("application")
      ? `import application from ${JSON.stringify(resolve(source))};`
      : "let application;",
    "export const handler = httpHandler((name) => handlerOwner(name, application));",
  ];
}

/** The lines of the entry that export `oprc:odgm/authorization`, if a class has `authorize`. */
function authorizationExport({ classes }: Declared): string[] {
  const guarded = Object.entries(classes)
    .filter(([, { authorize }]) => authorize)
    .map(([name, { methods }]) => [name, Object.keys(methods)]);
  if (guarded.length === 0) return [];
  return [
    `import { authorizationOf } from ${JSON.stringify(sdkModule("authorization"))};`,
    `export const authorization = authorizationOf(${JSON.stringify(guarded)}, modelOf);`,
  ];
}

/**
 * The content of the section `oprc:classes`, from which the host takes the interface, the comments,
 * the schemas and the marks of each class.
 */
function describeClasses(classes: Declared["classes"], world?: WorldFunctions): object {
  const method = ([name, { signature, types, ...marks }]: [string, DeclaredMethod]) => {
    const schema = types && publishedSchema(name, types);
    return [world?.get(name) ?? signature!.name, { ...marks, schema }];
  };
  const servesHttp = Object.values(classes).some(({ handler }) => handler);
  const admitsUsers = Object.values(classes).some(({ authorize }) => authorize);
  const described = Object.entries(classes).map(([name, { doc, handler, authorize, methods }]) => {
    const exported = world ? undefined : `local:guest/${interfaceName(name)}`;
    return [
      name,
      {
        interface: exported,
        doc,
        http: servesHttp && !handler ? false : undefined,
        authorize: admitsUsers && !authorize ? false : undefined,
        methods: Object.fromEntries(Object.entries(methods).map(method)),
      },
    ];
  });
  return Object.fromEntries(described);
}

/** A custom section of WebAssembly: the id 0, then name and content. Sizes are in LEB128. */
function customSection(name: string, content: string): Buffer {
  const leb128 = (size: number): number[] =>
    size < 128 ? [size] : [(size & 127) | 128, ...leb128(size >>> 7)];
  const body = Buffer.concat([Buffer.from(leb128(name.length)), Buffer.from(name + content)]);
  return Buffer.concat([Buffer.from([0, ...leb128(body.length)]), body]);
}

/**
 * Copies the hand-written WIT to `folder`, and the package `oprc:odgm` unless the project has it.
 */
function copyWit(folder: string): void {
  if (hasWrittenWorld) cpSync("wit", folder, { recursive: true, dereference: true });
  mkdirSync(join(folder, "deps"), { recursive: true });
  if (witTexts(folder).some((text) => /^package oprc:odgm@/m.test(text))) return;
  cpSync(join(SDK_WIT, "odgm.wit"), join(folder, "deps", "odgm.wit"));
}

const wit = mkdtempSync(join(tmpdir(), "oprc-sdk-"));
try {
  const { values, positionals } = parseArgs({
    options: { check: { type: "boolean" }, help: { type: "boolean" } },
    allowPositionals: true,
  });
  const [command, ...args] = positionals;
  copyWit(wit);
  if (values.help) console.log(USAGE);
  else if (command === "build" && args.length <= 2) await build(wit, values.check, ...args);
  else if (command !== "types" || args.length > 0) throw new Error(USAGE);
  else if (hasWrittenWorld) await readWorld(wit);
} catch (error) {
  const { message } = error as Error;
  console.error(`error: ${message.replaceAll(wit, "wit")}`);
  if (message.includes("invalid character in identifier")) {
    console.error(
      "hint: names in wit/world.wit are lower case with hyphens: write add-tags for the method addTags",
    );
  }
  process.exitCode = 1;
} finally {
  rmSync(wit, { recursive: true });
}
