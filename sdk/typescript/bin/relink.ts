// Links the modules of a finished snapshot again, so that a new instance is cheap.
//
// componentize-qjs links shared libraries. For each call, the host would create nine core instances
// and two memories, and write 900 function pointers into tables. The snapshot needs less:
// - The engine defines the function table, because Wasmtime fills a table lazily only for the
//   module that defines it. The engine also defines its globals, so its addresses are constants.
// - The modules import the functions of the host directly, and not through the table of a shim.
// - What only the build has used is dropped: the loader of modules, the adapter for WASI 0.1, and
//   the outer component.
//
// The changes are made in the text format. Code and data stay binary, and remain as they are.
import { parse, print } from "@bytecodealliance/jco-transpile/wasm-tools";

import { ComponentText, found } from "./component_text.js";
import {
  CODE_SECTION,
  COMPONENT_SECTION,
  contentsOf,
  CUSTOM_SECTION,
  DATA_SECTION,
  FUNCTION_SECTION,
  mapSections,
  MODULE_SECTION,
  sectionsOf,
  withSections,
  type Section,
} from "./wasm.js";

/** The positions of the modules that componentize-qjs writes. The second one is the adapter. */
const MAIN = 0;
const ENGINE = 2;
const BINDINGS = 3;
const SHIM = 4;
const FIXUP = 5;

const TABLE = "__indirect_function_table";
const LOADER = "local:init/module-loader";
const REALLOC_TYPE = "(param i32 i32 i32 i32) (result i32)";

/**
 * Replaces the main module. The imports need the engine's allocator before the engine exists, so
 * they reach it through a table with one slot.
 */
const memoryModule = (pages: string) => `(module
  (memory (export "memory") ${pages})
  (table (export "allocator") 1 1 funcref)
  (func (export "cabi_realloc") ${REALLOC_TYPE}
    (call_indirect ${REALLOC_TYPE}
      (local.get 0) (local.get 1) (local.get 2) (local.get 3) (i32.const 0)))
  (func (export "resolve") (param i32 i32 i32 i32 i32) unreachable)
  (func (export "load") (param i32 i32 i32) unreachable))`;

const assemble = async (text: string) => Buffer.from(await parse(text));

const withModules = (component: Buffer, change: (module: Buffer) => Buffer[]) =>
  Buffer.concat(
    mapSections(component, ({ id, content }) =>
      id === MODULE_SECTION ? change(content) : content,
    ),
  );

/** Returns the component with the same interface and state. Throws if its layout is unknown. */
export async function relinked(outer: Buffer): Promise<Buffer> {
  const [inner] = contentsOf(outer, COMPONENT_SECTION);
  const modules = await relinkedModules(contentsOf(inner, MODULE_SECTION));

  const outline = withModules(inner, (module) => withSections(module, []));
  const component = new ComponentText(await print(outline));
  bypassShim(component);
  connectModules(component);
  dropLoader(component);

  const text = component.print([MAIN, ENGINE, BINDINGS].map((index) => `$module${index}`));
  return withModules(await assemble(text), () => modules.shift()!);
}

/** Returns the modules with the memory, the engine and the bindings. */
async function relinkedModules(modules: Buffer[]): Promise<Buffer[][]> {
  const main = await headerOf(modules[MAIN]);
  const memory = await assemble(memoryModule(found(main, /\(memory \(;0;\) (\d+)\)/)));
  const data = sectionsOf(modules[MAIN]).filter(({ id }) => id === DATA_SECTION);

  return [
    withSections(memory, [...sectionsOf(memory), ...data]),
    await withHeader(modules[ENGINE], engineHeader(await headerOf(modules[ENGINE]), main)),
    await withHeader(modules[BINDINGS], bindingsHeader(await headerOf(modules[BINDINGS]))),
  ];
}

const isBody = ({ id }: Section) =>
  [FUNCTION_SECTION, CODE_SECTION, DATA_SECTION, CUSTOM_SECTION].includes(id);

/** The text of a module without its functions and data. */
function headerOf(module: Buffer): Promise<string> {
  const header = sectionsOf(module).filter((section) => !isBody(section));
  return print(Buffer.concat(withSections(module, header)));
}

async function withHeader(module: Buffer, header: string): Promise<Buffer[]> {
  const sections = [...sectionsOf(await assemble(header)), ...sectionsOf(module).filter(isBody)];
  sections.sort((left, right) => left.id - right.id);
  return withSections(module, sections);
}

/** Adds fields to the text of a module. */
const extended = (module: string, fields: string[]) =>
  [module.trimEnd().slice(0, -1), ...fields, ")"].join("\n");

/** The value that an exported global of the main module has in the snapshot. */
function valueIn(main: string, name: string): string {
  const index = found(main, new RegExp(`"${name}" \\(global (\\d+)\\)`));
  return found(main, new RegExp(`\\(global \\(;${index};\\) .* (i32.const \\d+)\\)`));
}

/** The engine defines the table and the globals that it has imported, with the same indices. */
function engineHeader(header: string, main: string): string {
  const importedGlobal = /\(import "\S+" "(\w+)" \(global \(;\d+;\) (.*)\)\)/g;
  const globals = [...header.matchAll(importedGlobal)].map(([, name, type]) => {
    const exported = name.replace(
      /^__(?=memory_base|table_base)/,
      "componentize_qjs_runtime.wasm:",
    );
    return { name, type, value: valueIn(main, exported) };
  });
  const definitions = [
    `(table (export "${TABLE}") ${found(main, /\(table \(;0;\) (\d+)/)} funcref)`,
    ...globals.map(({ name, type, value }) => `(global (export "${name}") ${type} ${value})`),
  ];

  // The table is the last import. A constant expression can read only imported globals.
  const defining = header
    .replace(importedGlobal, "")
    .replace(found(header, /(\(import .*\(table .*)/), definitions.join("\n"))
    .replace(/global\.get (\d+)/g, (_, index) => globals[index].value);
  const basesOfBindings = ["wit-dylib.wasm:memory_base", "wit-dylib.wasm:table_base"].map(
    (name) => `(global (export "${name}") i32 ${valueIn(main, name)})`,
  );
  return extended(defining, basesOfBindings);
}

/** The bindings are instantiated last, so they fill the slot of the allocator. */
function bindingsHeader(header: string): string {
  const table = found(header, /(\(import .*\(table .*)/);
  const realloc = found(header, /\(export "cabi_realloc" \(func (\d+)/);
  const importing = header.replace(table, `${table} (import "main" "allocator" (table 1 funcref))`);
  return extended(importing, [`(elem (table 1) (i32.const 0) func ${realloc})`]);
}

/** Replaces each function of the shim by the one that the fixup module would put behind it. */
function bypassShim(component: ComponentText): void {
  const fixup = component.definition(component.instanceOf(FIXUP));
  const actual = component.definition(found(fixup, /"actual" \(instance (\$\w+)/));
  const targets = new Map(
    [...actual.matchAll(/"(\d+)" \(func (\$\w+)/g)].map(([, name, target]) => [name, target]),
  );
  const exports = component.aliasesOf(component.instanceOf(MAIN));
  const realloc = exports.find(({ name }) => name === "cabi_realloc")!;

  for (const { id, name } of component.aliasesOf(component.instanceOf(SHIM))) {
    const target = targets.get(name);
    if (!target) continue;
    component.redirect(id, target);
    // Only a function that returns a string or a list has an allocator.
    if (component.definition(target).includes("(realloc ")) {
      component.replace(target, /\(realloc \$\w+\)/, `(realloc ${realloc.id})`);
    }
  }
}

/** Gives each of the changed modules its imports. */
function connectModules(component: ComponentText): void {
  const main = component.instanceOf(MAIN);
  const engine = component.instanceOf(ENGINE);
  const bindings = component.instanceOf(BINDINGS);
  const fromMain = (name: string) => `(with "${name}" (instance ${main}))`;

  component.replace(main, /\(with .*/g, "");
  component.replace(engine, /\(with "(GOT\.|wasi_snapshot_preview1).*/g, "");
  component.replace(engine, /\(with "env" .*/, fromMain("env"));
  component.replace(engine, new RegExp(`\\(with "${LOADER}" .*`), fromMain(LOADER));
  component.replace(bindings, /(?=\(with "env" )/, fromMain("main"));

  for (const { id, sort } of component.aliasesOf(main)) {
    if (sort === "global" || sort === "table") component.replace(id, main, engine);
  }
}

/**
 * Removes the import of the loader. Later items refer to instances and functions by index, so an
 * unused item takes the place of each.
 */
function dropLoader(component: ComponentText): void {
  const { items } = component;
  const indexOf = (name: string) =>
    found(items.join("\n"), new RegExp(`^\\(import "${name}" \\(instance \\(;(\\d+)`, "m"));
  const loader = indexOf(LOADER);
  const unusedFunction = `(alias export ${indexOf("oprc:odgm/context@0.1.2")} "self" (func))`;

  component.items = items.map((item) => {
    if (item.startsWith(`(import "${LOADER}"`)) return "(instance)";
    return item.startsWith(`(alias export ${loader} `) ? unusedFunction : item;
  });
}
