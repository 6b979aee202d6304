// Generates the modules that stand between a bundle and the interfaces of the host. They pass each
// argument that can have a string through src/runtime/host_strings.ts.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

import { camel } from "../src/names.js";
import { sdkModule } from "./platform.js";
import { SDK_WIT } from "./project.js";

/** The id of a generated module is this prefix and the name of its interface. */
export const HOST_MODULE = "checked-host:";

/**
 * The functions whose strings are only shown or sent, so that U+FFFD can replace a lone surrogate.
 * In a key, an id or a name, that would make different strings equal.
 */
const REPLACING = [
  "connections.close",
  "connections.sendText",
  "context.abort",
  "workflows.noteAccess",
  "workflows.rejectValue",
];

const INTERFACE = /^interface ([\w-]+) \{$([^]*?)^\}/gm;
const RESOURCE = /^ {4}resource ([\w-]+)(?:;| \{$([^]*?)^ {4}\})/gm;
const FUNCTION = /([\w-]+): (?:static |async )*func\(([^)]*)\)/g;
/** A parameter whose type has no strings. */
const WITHOUT_STRINGS = /[\w%-]+: (?:bool|[us]\d+|list<u8>)\s*(?:,|$)/g;

let interfaces: Map<string, string> | undefined;

/** The text of each interface in the folder `wit`, by a name such as `wasi:cli/exit@0.2.12`. */
function readInterfaces(): Map<string, string> {
  const found = new Map<string, string>();
  for (const file of readdirSync(SDK_WIT)) {
    const text = readFileSync(join(SDK_WIT, file), "utf8").replace(/\/\/.*/g, "");
    const [, name, version] = /^package ([^@;]+)([^;]*);/m.exec(text)!;
    for (const [, member, body] of text.matchAll(INTERFACE)) {
      found.set(`${name}/${member}${version}`, body);
    }
  }
  return found;
}

const functionsIn = (text: string) =>
  [...text.matchAll(FUNCTION)].map(([, name, params]) => ({
    name: camel(name),
    mayTakeStrings: params.replace(WITHOUT_STRINGS, "").trim() !== "",
  }));

/** Returns the code of the module for an interface; undefined if no function can take a string. */
export function hostModule(id: string): string | undefined {
  const text = (interfaces ??= readInterfaces()).get(id) ?? "";
  if (!functionsIn(text).some(({ mayTakeStrings }) => mayTakeStrings)) return undefined;

  const quoted = JSON.stringify;
  const exports = functionsIn(text.replace(RESOURCE, "")).map(({ name, mayTakeStrings }) => {
    const label = `${/\/([^@]+)/.exec(id)![1]}.${name}`;
    const wrapper = REPLACING.includes(label) ? "replacing" : "checking";
    const wrapped = `/* @__PURE__ */ ${wrapper}(host.${name}, ${quoted(label)})`;
    return [name, mayTakeStrings ? wrapped : `host.${name}`];
  });
  for (const [, resource, body = ""] of text.matchAll(RESOURCE)) {
    const name = camel(`-${resource}`);
    const members = functionsIn(body).flatMap((it) => (it.mayTakeStrings ? [it.name] : []));
    const args = `host.${name}, ${quoted(name)}, ${quoted(members)}`;
    exports.push([name, `/* @__PURE__ */ checkingMembers(${args})`]);
  }
  return [
    `import * as host from ${quoted(id)};`,
    `import { checking, checkingMembers, replacing } from ${quoted(sdkModule("runtime/host_strings"))};`,
    // reserved words such as `delete` can be names of exports, but not of variables
    ...exports.map(
      ([name, value], index) =>
        `const host${index} = ${value}; export { host${index} as ${name} };`,
    ),
  ].join("\n");
}
