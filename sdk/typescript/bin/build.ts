// Builds the component of the project in the current directory.
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";

import type { Declared, DeclaredMethod } from "../src/declaration.js";
import { camel, kebab } from "../src/names.js";
import { noteFile, noteOutput } from "./inputs.js";
import { sdkModule } from "./platform.js";
import { BUILD_FOLDER, readManifest, writeFile, type Manifest } from "./project.js";
import { printPublicTypes } from "./public_types.js";
import { publishedSchema } from "./published_schema.js";
import { interfaceName, printWorld } from "./world.js";

/** The arguments of `oprc-sdk build`. */
export interface BuildRequest {
  source: string;
  /** By default the component of the manifest. */
  output?: string;
  check?: boolean;
}

/** What a build depends on besides its modules. The lock file stands for the installed packages. */
const PROJECT_FILES = ["oprc.toml", "package.json", "package-lock.json", "wit/world.wit"];

const isDevelopment = process.env.OPRC_DEV === "1";

/** `isRepeated` says that this process stays for further builds. */
export async function build(
  { source, output, check }: BuildRequest,
  { isRepeated = false } = {},
): Promise<void> {
  PROJECT_FILES.forEach(noteFile);
  const manifest = readManifest(output);
  const { component } = manifest;
  // It would otherwise be ignored, although it looks as if it declared the methods.
  if (existsSync("wit/world.wit")) {
    throw new Error("the methods and their types come from the source; remove wit/world.wit");
  }

  const compiling = compile(source, manifest);
  const typeCheck = check && (isRepeated ? checkLoadedTypes(source, compiling) : checkTypes());
  // The compiler prints its errors first, because they can be the cause of that of the build.
  const [checked, built] = await Promise.allSettled([typeCheck, compiling]);
  if (built.status === "rejected") throw built.reason;
  if (checked.status === "rejected") throw checked.reason;

  const { bytes, classes, callees } = built.value;
  writeOutput(join(BUILD_FOLDER, "declaration.json"), JSON.stringify({ classes, callees }));
  const sections = [customSection("oprc:classes", JSON.stringify(describeClasses(classes)))];
  // `oprc deploy` rejects a component that ends with this section
  if (isDevelopment) sections.push(customSection("oprc:development", ""));
  writeOutput(component, Buffer.concat([...bytes, ...sections]));
  console.log(`built ${component}`);
}

function writeOutput(path: string, content: string | Buffer): void {
  writeFile(path, content);
  noteOutput(path);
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
  writeOutput(join(BUILD_FOLDER, "world.wit"), world);
  writeOutput(join(BUILD_FOLDER, "public.d.ts"), printPublicTypes(source, classes));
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

/** Runs the compiler of the project, and prints its errors. */
async function checkTypes(): Promise<void> {
  const tsc = join(
    createRequire(resolve("package.json")).resolve("typescript/package.json"),
    "../bin/tsc",
  );
  const args = [tsc, "--noEmit", ...(process.stdout.isTTY ? ["--pretty"] : [])];
  const hasFailed = await new Promise((done) => {
    execFile(process.execPath, args, { maxBuffer: Infinity }, (error, stdout, stderr) => {
      if (stdout || stderr) console.log((stdout + stderr).trimEnd());
      done(error !== null);
    });
  });
  if (hasFailed) throw new Error("the type check has failed");
}

/**
 * The compiler of the project would parse all packages again. So it runs only if that of the build
 * finds an error in the modules of the classes, and then decides: its version and options differ.
 */
async function checkLoadedTypes(source: string, compiling: Promise<unknown>): Promise<void> {
  const { hasTypeErrors } = await import("./compiler.js");
  const isSuspect = await compiling.then(
    () => hasTypeErrors(source),
    () => true,
  );
  if (isSuspect) await checkTypes();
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
  const described = Object.entries(classes).map(([name, declared]) => {
    const { doc, handler, authorize, calls, methods } = declared;
    return [
      name,
      {
        interface: `local:guest/${interfaceName(name)}`,
        doc,
        http: servesHttp && !handler ? false : undefined,
        authorize: admitsUsers && !authorize ? false : undefined,
        calls,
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
