// Bundles a project with its packages, and with the globals that they use, into one module for
// QuickJS.
//
// It takes two passes. The first one shows which words remain after unused code is removed. The
// second one adds the globals for them.
import { readFileSync } from "node:fs";
import { isBuiltin } from "node:module";
import { dirname, isAbsolute, join, relative, resolve, sep } from "node:path";

import { decode } from "@jridgewell/sourcemap-codec";
import tokens from "js-tokens";
import {
  rolldown,
  type BundleError,
  type OutputChunk,
  type Plugin,
  type SourceMap,
} from "rolldown";
import { ResolverFactory } from "rolldown/experimental";

import { BLOCK_LINES, type SourceTable } from "../src/runtime/stack.js";
import { withCallees } from "./callees.js";
import { withoutDynamicImports } from "./dynamic_imports.js";
import { HOST_MODULE, hostModule } from "./host_modules.js";
import { noteFile, perModule } from "./inputs.js";
import { inserted, instrumented } from "./instrument.js";
import { intlModules } from "./intl.js";
import {
  FETCH_MODULE,
  FETCH_PACKAGES,
  globalsFor,
  hasNodeModule,
  nodeModule,
  rejectMissingGlobals,
  sdkModule,
  warnOfSlowHashes,
} from "./platform.js";
import type { ValueClass } from "./schema.js";
import type { StepTypes } from "./steps.js";

interface PassOptions {
  /** The code of the module with the exports of the component. */
  entry: string;
  classes: ValueClass[];
  /** The code of the modules that run before `entry`. */
  prelude: string[];
  /**
   * The packages whose variant for workers needs the sockets of Cloudflare. A pass adds those that
   * it finds, and later passes take their variant for Node.js.
   */
  nodePackages: Set<string>;
  usesPromises?: boolean;
  /** The code of each module that has remained in the first pass. */
  used?: Record<string, string>;
  /** Whether the first pass has found code that is neither the project's nor the SDK's. */
  hasPackages?: boolean;
  /** Undefined if the project has no workflows. */
  stepTypes?: StepTypes;
}

const SDK_SOURCE = dirname(sdkModule("index")) + sep;
/**
 * Generated modules have paths in this folder, which does not exist. So their imports resolve to
 * the packages of the SDK.
 */
const GENERATED = join(SDK_SOURCE, "generated") + sep;
/** The packages behind `Intl`, whose lines a stack does not show, like those of the SDK. */
const INTL = /node_modules.@formatjs/;
const ENTRY = resolve("oprc-entry.js");
const FINISH_TOP_LEVEL = `
  import { finishTopLevel } from ${JSON.stringify(sdkModule("runtime/top_level"))};
  await finishTopLevel();`;
const WORKFLOW_INTERFACES = ["objects", "tasks", "workflows"];
const OPTIONAL_INTERFACES = ["connections", "events", "messages", ...WORKFLOW_INTERFACES];
/** Modules that give way to what their own package does in another runtime. */
const VARIANTS: { module: RegExp; code(path: string): string }[] = [
  {
    // These rely on the `TextDecoder` that their package is to provide here.
    module: /@exodus.bytes.*\.browser\.js$/,
    code: (path) => readFileSync(path.replace(/browser\.js$/, "js"), "utf8"),
  },
  {
    // It removes a listener with `once` by its index at the start of the dispatch. That index is
    // wrong after an earlier listener has removed one.
    module: /node_modules.event-target-shim.index\.mjs$/,
    code: (path) =>
      readFileSync(path, "utf8").replace(
        "removeListenerAt(list, i, !cow)",
        "removeListenerAt(list, list.listeners.indexOf(listener))",
      ),
  },
  {
    // It has only asynchronous functions, so `webhooks.constructEvent` would always throw.
    module: /node_modules.stripe.esm.crypto.SubtleCryptoProvider\.js$/,
    code: () =>
      'export { NodeCryptoProvider as SubtleCryptoProvider } from "./NodeCryptoProvider.js";',
  },
  {
    // In a runtime that Hono does not know, `env(c)` would be empty without an error.
    module: /node_modules.hono.dist.(cjs.)?helper.adapter.index\.js$/,
    code: (path) => readFileSync(path, "utf8").replace("other: () => ({})", "other: () => c.env"),
  },
];

const importOf = (module: string) => `\nimport ${JSON.stringify(sdkModule(module))};`;
const isSdk = (path: string) => path.startsWith(SDK_SOURCE) || path === ENTRY || !isAbsolute(path);
const isOwn = (path: string) => !isSdk(path) && !path.includes(`${sep}node_modules${sep}`);
const shown = (path: string) =>
  relative(".", path)
    .replaceAll(sep, "/")
    .replace(/^.*?(?=node_modules\/)/, "");

/** The name of the package that a path or an import belongs to. */
function packageOf(path: string): string {
  const parts = path.replaceAll(sep, "/").split("node_modules/").at(-1)!.split("/");
  return parts.slice(0, parts[0].startsWith("@") ? 2 : 1).join("/");
}

function resolveAsNode(id: string, importer: string, kind: string): string | undefined {
  const conditionNames = ["node", kind === "require-call" ? "require" : "import"];
  return new ResolverFactory({ conditionNames }).sync(dirname(importer), id).path;
}

/** Makes the classes of stored values known to the SDK. Their modules need not export them. */
function withRegistrations(code: string, id: string, classes: ValueClass[]): string {
  const declared = classes.filter(({ file }) => resolve(file) === id);
  if (declared.length === 0) return code;
  const assignments = declared.map(
    ({ name, variable }) => `oprcClasses$[${JSON.stringify(name)}] = ${variable};`,
  );
  return [
    code,
    ';import { classes as oprcClasses$ } from "oprc-sdk/component";',
    ...assignments,
  ].join("\n");
}

/** What the bundler looks for beside a module: a file that an import prefers, and its options. */
function filesThatAffect(module: string): string[] {
  const files = [module.replace(/\.([cm]?)ts(x?)$/, ".$1js$2")];
  for (let path = module; path !== dirname(path); path = dirname(path)) {
    files.push(join(dirname(path), "tsconfig.json"));
  }
  return files;
}

function plugin(options: PassOptions): Plugin {
  const { entry, classes, prelude, nodePackages, usesPromises, stepTypes } = options;
  const knownNodePackages = new Set(nodePackages);
  const generated = new Map(prelude.map((code, index) => [`${GENERATED}${index}.js`, code]));
  const runtime = ["runtime/builtins", "runtime/globals"].map((name) => sdkModule(name));
  const first = [...runtime, "oprc-sdk:mode", ...generated.keys()];
  generated.set(
    ENTRY,
    [...first.map((path) => `import ${JSON.stringify(path)};`), entry].join("\n"),
  );
  const generate = (name: string, code: string) => (
    generated.set(GENERATED + name, code),
    GENERATED + name
  );
  return {
    name: "oprc",
    // Also those that are removed as unused, which an edit may change. The next pass reads them
    // again, so it has each change that this misses.
    buildEnd() {
      for (const id of this.getModuleIds()) {
        if (!isSdk(id)) noteFile(id);
        if (isOwn(id) && isAbsolute(id)) filesThatAffect(id).forEach(noteFile);
      }
    },
    resolveId: {
      filter: { id: /^[^.]/ },
      async handler(id, importer = ENTRY, { kind }) {
        if (generated.has(id)) return id;
        if (id === "oprc-sdk:mode") {
          return sdkModule(usesPromises ? "runtime/with_promises" : "runtime/without_promises");
        }
        if (/^(oprc|wasi):/.test(id)) {
          const code = importer.startsWith(HOST_MODULE) ? undefined : hostModule(id);
          if (!code) return { id, external: true };
          generated.set(HOST_MODULE + id, code);
          return HOST_MODULE + id;
        }
        if (knownNodePackages.has(packageOf(id))) return resolveAsNode(id, importer, kind);
        const needsCloudflare = id === "cloudflare:sockets" && !isOwn(importer);
        if (needsCloudflare && !knownNodePackages.has(packageOf(importer))) {
          nodePackages.add(packageOf(importer));
          return { id, external: true };
        }
        if (FETCH_PACKAGES.includes(id)) return generate("fetch.cjs", FETCH_MODULE);
        const name = id.replace(/^node:/, "").replace(/^process\/$/, "process");
        if (!hasNodeModule(name)) {
          const found = id.startsWith("node:") ? null : await this.resolve(id, importer, { kind });
          if (found && !found.external) return found;
          const lack = isBuiltin(id) ? "not available in oprc" : "not installed";
          const problem = `${shown(importer)} imports ${id}, which is ${lack}`;
          const isFatal = isOwn(importer)
            ? kind !== "dynamic-import"
            : kind === "import-statement" && !isBuiltin(id);
          if (isFatal) throw new Error(problem);
          // only the last pass has `used`
          if (isOwn(importer) && options.used) console.warn(`warning: ${problem}`);
          // code tries to load optional dependencies, and catches the error
          if (isOwn(importer) || !isBuiltin(id)) {
            const code = kind === "require-call" ? "MODULE_NOT_FOUND" : "ERR_MODULE_NOT_FOUND";
            return generate(
              `${encodeURIComponent(id)}.${code}.cjs`,
              `throw Object.assign(new Error(${JSON.stringify(problem)}), { code: "${code}" });`,
            );
          }
        }
        return generate(`node_${name}.cjs`, nodeModule(name));
      },
    },
    load: {
      filter: {
        id: [/generated|oprc-entry|^checked-host:/, ...VARIANTS.map(({ module }) => module)],
      },
      handler: (id) =>
        VARIANTS.find(({ module }) => module.test(id))?.code(id) ?? generated.get(id),
    },
    transform: {
      filter: { id: { include: /\.[cm]?[jt]sx?$/, exclude: /node_modules/ } },
      handler(code, id) {
        if (!isOwn(id)) return null;
        // The positions of the compiler do not count a byte order mark.
        const typed = inserted(code.replace(/^\uFEFF/, ""), stepTypes?.get(id) ?? []);
        const facts = { hasWorkflows: Boolean(stepTypes), used: options.used?.[id] ?? "" };
        const observed = usesPromises ? instrumented(typed, shown(id), facts) : typed;
        // all three keep the numbers of the lines, so the source map remains right
        return { code: withRegistrations(observed, id, classes), map: null };
      },
    },
  };
}

async function pass(options: PassOptions, sourcemap: "hidden" | false): Promise<OutputChunk> {
  const build = await rolldown({
    input: ENTRY,
    platform: "neutral",
    // as for other runtimes with the APIs of the web and without a document
    resolve: {
      conditionNames: ["workerd", "worker", "browser", "module", "default"],
      mainFields: ["browser", "module", "main"],
      aliasFields: [["browser"]],
    },
    transform: { define: { "process.env.NODE_ENV": '"production"' } },
    // comments with the paths of the modules would remain in the snapshot
    experimental: { attachDebugInfo: "none" },
    plugins: [plugin(options)],
    onLog(level, log, report) {
      if (log.id && isOwn(log.id)) report(level, log);
    },
  });
  try {
    const { output } = await build.generate({
      format: "esm",
      dir: ".",
      codeSplitting: false,
      comments: false,
      keepNames: true,
      // It would move the loading of a package into the line that uses it, and the package's reads
      // of `process.env` would count as the project's own.
      minify: options.hasPackages ? false : "dce-only",
      sourcemap,
    });
    return output[0];
  } catch (error) {
    throw (error as BundleError).errors?.find((it) => it.plugin === "oprc") ?? error;
  } finally {
    await build.close();
  }
}

/**
 * The identifiers and strings of the code. A string keeps its quotes, unless it can be the name of
 * a property.
 */
const wordsOf = perModule((code) => {
  const words = new Set<string>();
  let previous;
  for (const { type, value } of tokens(code)) {
    if (type === "IdentifierName") words.add(value);
    else if (type === "StringLiteral") words.add(previous === "[" ? value.slice(1, -1) : value);
    previous = value;
  }
  return [...words];
});

/**
 * Splits a bundle into its modules and what is between them, so that an edit changes few parts.
 * The minifier moves code between modules, so its output is one part.
 */
function partsOf({ code, modules }: OutputChunk, isMinified: boolean): [string, string][] {
  const parts: [id: string, code: string][] = [];
  let end = 0;
  for (const [id, { code: own }] of isMinified ? [] : Object.entries(modules)) {
    const start = own ? code.indexOf(own, end) : -1;
    if (start < 0) continue;
    parts.push([`before ${id}`, code.slice(end, start)], [id, own!]);
    end = start + own!.length;
  }
  return [...parts, ["rest", code.slice(end)]];
}

/**
 * Reduces a source map to files and lines, without the code of the SDK. `blocks` are texts, which
 * need little memory and no parsing. For each line of the bundle they have `;NUMBER`, followed by
 * spans of the form ` FIRST_COLUMN,FILE_INDEX,SOURCE_LINE`. `callees` has the entries of
 * callees.ts in place of the spans.
 */
function sourceTable(
  { sources, mappings }: SourceMap,
  callees: Map<number, string[]>,
): SourceTable {
  const files = sources.map((source) =>
    source === null || isSdk(resolve(source)) || INTL.test(source) ? "" : shown(source),
  );
  const blocks: string[][] = [];
  const calleeBlocks: string[][] = [];
  for (const [index, segments] of decode(mappings).entries()) {
    if (index % BLOCK_LINES === 0) {
      blocks.push([]);
      calleeBlocks.push([]);
    }
    const spans = segments.filter(
      ([, file, line], at) => file !== undefined && files[file] && line !== segments[at - 1]?.[2],
    );
    if (spans.length === 0) continue;

    const lineOf = (entries: string[]) => `;${index + 1} ${entries.join(" ")}`;
    blocks
      .at(-1)!
      .push(lineOf(spans.map(([column, file, line]) => `${column},${file},${line! + 1}`)));
    if (callees.has(index)) calleeBlocks.at(-1)!.push(lineOf(callees.get(index)!));
  }
  const textOf = (lines: string[]) => `${lines.join("")};`;
  return { files, blocks: blocks.map(textOf), callees: calleeBlocks.map(textOf) };
}

/**
 * The lines of the entry that provide the interfaces which the SDK's remaining `code` asks for, as
 * in `host("events")`. Each imported function adds to the cost of a new instance.
 */
function optionalImports(code: string, hasWorkflows: boolean): string {
  // The first pass lacks the code that runs workflows.
  const used = OPTIONAL_INTERFACES.filter(
    (name) => code.includes(`("${name}")`) || (hasWorkflows && WORKFLOW_INTERFACES.includes(name)),
  );
  return [
    `\nimport { extendHost } from ${JSON.stringify(sdkModule("host"))};`,
    ...used.map((name) => `import * as ${name} from "oprc:odgm/${name}@0.1.2";`),
    `extendHost({ ${used.join(", ")} });`,
    // `whenIdle` needs a stream of bytes, which the engine has only if an import has one.
    hasWorkflows ? 'import "wasi:http/types@0.3.0";' : "",
  ].join("\n");
}

/**
 * Returns the `code` of the bundle, its source `table`, and whether it `usesPromises`,
 * `servesHttp`, `authorizes` and `queries`.
 */
export async function bundle(entry: string, classes: ValueClass[], stepTypes?: StepTypes) {
  const options = { entry, classes, prelude: [], nodePackages: new Set<string>() };
  let first = await pass(options, false);
  if (options.nodePackages.size > 0) first = await pass(options, false);
  const draft = Object.entries(first.modules).map(([id, { code }]) => [id, code ?? ""]);
  const codeOf = (isWanted: (id: string) => boolean) =>
    draft.flatMap(([id, code]) => (isWanted(id) ? code : [])).join(";\n");
  // the modules of the SDK import what they need
  const needsGlobals = (id: string) => !isSdk(id) || id.startsWith(GENERATED);
  const code = codeOf(needsGlobals);
  rejectMissingGlobals(codeOf(isOwn), code);
  warnOfSlowHashes(draft.filter(([, text]) => text).map(([id]) => id));
  const words = new Set(draft.flatMap(([id, text]) => (needsGlobals(id) ? wordsOf(id, text) : [])));
  // the SDK runs a workflow with promises, also one that is not `async`
  if (stepTypes) words.add("Promise");
  const importsDynamically = ([id, text]: string[]) => withoutDynamicImports(id, text) !== text;
  if (draft.some(importsDynamically)) words.add("Promise");
  if (first.imports.some((name) => name.startsWith("wasi:sockets/"))) {
    words.add("Promise");
    options.entry += FINISH_TOP_LEVEL;
  }
  if (stepTypes) options.entry += importOf("runtime/workflows");
  // Each bundle contains the module `access`, which calls the host only in a workflow.
  const sdkCode = codeOf((id) => isSdk(id) && id !== sdkModule("access"));
  options.entry += optionalImports(sdkCode, Boolean(stepTypes));
  const servesHttp = draft.some(([id]) => id === sdkModule("web/handler"));
  if (servesHttp) words.add("Request");
  const { modules, usesPromises } = globalsFor(words);
  const prelude = modules.map(
    (path) =>
      `import * as globals from ${JSON.stringify(path)}; Object.assign(globalThis, globals);`,
  );
  prelude.push(...intlModules(code, codeOf(isOwn)));
  const hasPackages = draft.some(([id]) => !isSdk(id) && !isOwn(id));
  const used = Object.fromEntries(draft);
  const chunk = await pass(
    { ...options, prelude, usesPromises, used, hasPackages, stepTypes },
    "hidden",
  );
  const named = withCallees(
    partsOf(chunk, !hasPackages).map(([id, text]) => [id, withoutDynamicImports(id, text)]),
  );
  const table = sourceTable(chunk.map!, named.callees);
  return {
    code: named.code,
    table,
    usesPromises,
    servesHttp,
    authorizes: sdkModule("authorization") in first.modules,
    queries: sdkCode.includes('("objects").runQuery('),
  };
}
