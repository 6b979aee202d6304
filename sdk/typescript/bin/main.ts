// Builds the component of the project in the current directory.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";

import type { Declared, DeclaredMethod } from "../src/declaration.js";
import { camel, kebab } from "../src/names.js";
import { sdkModule } from "./platform.js";
import { BUILD_FOLDER, readManifest, writeFile, type Manifest } from "./project.js";
import { printPublicTypes } from "./public_types.js";
import { publishedSchema } from "./published_schema.js";
import { interfaceName, printWorld } from "./world.js";

const USAGE = `usage: oprc-sdk build [--check] [SOURCE [COMPONENT]]
  SOURCE exports the classes; by default src/index.ts. COMPONENT is by default that of oprc.toml. --check also runs tsc.`;

const isDevelopment = process.env.OPRC_DEV === "1";

async function build(
  check: boolean | undefined,
  source = "src/index.ts",
  output?: string,
): Promise<void> {
  const manifest = readManifest(output);
  const { component } = manifest;
  // It would otherwise be ignored, although it looks as if it declared the methods.
  if (existsSync("wit/world.wit")) {
    throw new Error("the methods and their types come from the source; remove wit/world.wit");
  }
  const typeCheck = check ? checkTypes() : undefined;
  // The compiler prints its errors first, because they can be the cause of that of the build.
  const [checked, built] = await Promise.allSettled([typeCheck, compile(source, manifest)]);
  if (built.status === "rejected") throw built.reason;
  if (checked.status === "rejected") throw checked.reason;
  const { bytes, classes, callees } = built.value;
  writeFile(join(BUILD_FOLDER, "declaration.json"), JSON.stringify({ classes, callees }));
  const sections = [customSection("oprc:classes", JSON.stringify(describeClasses(classes)))];
  // `oprc deploy` rejects a component that ends with this section
  if (isDevelopment) sections.push(customSection("oprc:development", ""));
  writeFile(component, Buffer.concat([bytes, ...sections]));
  console.log(`built ${component}`);
}

async function compile(source: string, manifest: Manifest) {
  const [{ readDeclaration }, { buildComponent }] = await Promise.all([
    import("./declaration.js"),
    import("./componentize.js"),
  ]);
  const { classes, callees, stepTypes, valueClasses, notes, unlisted } = readDeclaration(
    source,
    manifest.names,
    manifest.classes,
  );
  for (const note of notes) console.error(`note: ${note}`);
  for (const name of unlisted) {
    console.error(
      `warning: ${source} exports the class ${name}, but oprc.toml lacks it, so it is not deployed\n` +
        `hint: give each class a table [[class]], this one with name = "${name}"`,
    );
  }
  const world = printWorld(classes);
  writeFile(join(BUILD_FOLDER, "world.wit"), world);
  writeFile(join(BUILD_FOLDER, "public.d.ts"), printPublicTypes(source, classes));
  const hasWorkflows = Object.values(classes).some(({ methods }) =>
    Object.values(methods).some((method) => method.workflow),
  );
  const bytes = await buildComponent({
    entry: entry(source, { classes, callees }),
    classes: valueClasses,
    world,
    stepTypes: hasWorkflows ? stepTypes : undefined,
    isDevelopment,
  });
  return { classes, callees, bytes };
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
    const members = Object.keys(methods).map((name) => `${camel(kebab(name))}: ${method(name)}`);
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
function describeClasses(classes: Declared["classes"]): object {
  const method = ([name, { types, ...marks }]: [string, DeclaredMethod]) => [
    kebab(name),
    { ...marks, isFunction: undefined, schema: publishedSchema(name, types) },
  ];
  const servesHttp = Object.values(classes).some(({ handler }) => handler);
  const admitsUsers = Object.values(classes).some(({ authorize }) => authorize);
  const described = Object.entries(classes).map(([name, { doc, handler, authorize, methods }]) => {
    return [
      name,
      {
        interface: `local:guest/${interfaceName(name)}`,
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

try {
  const { values, positionals } = parseArgs({
    options: { check: { type: "boolean" }, help: { type: "boolean" } },
    allowPositionals: true,
  });
  const [command, ...args] = positionals;
  if (values.help) console.log(USAGE);
  else if (command === "build" && args.length <= 2) await build(values.check, ...args);
  else throw new Error(USAGE);
} catch (error) {
  console.error(`error: ${(error as Error).message}`);
  process.exitCode = 1;
}
