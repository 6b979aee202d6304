// Prints the world of a project.
//
// The schema of a method is its contract, and WIT only carries the values: see `carrierOf`.
import type { Declared, DeclaredClass } from "../src/declaration.js";
import { kebab, letters } from "../src/names.js";
import { carrierOf } from "../src/passed.js";
import type { Schema } from "../src/values.js";

/** The world and other exports of the component have these names. */
const RESERVED = ["authorization", "guest", "handler", "stored-state"];

/** The name of the interface that has the methods of a class. */
export const interfaceName = (className: string): string =>
  RESERVED.includes(kebab(className)) ? `${kebab(className)}-class` : kebab(className);

/**
 * Returns the text of the package `local:guest`. Each name has `%` before it, so that it can be a
 * keyword.
 */
export function printWorld(classes: Declared["classes"]): string {
  const interfaces = Object.entries(classes).map(([name, { methods }]) => {
    const lines = interfaceLines(methods);
    return `interface %${interfaceName(name)} {\n${lines.map((line) => `    ${line}\n`).join("")}}\n`;
  });
  const exports = Object.keys(classes).map((name) => `    export %${interfaceName(name)};\n`);
  return ["package local:guest;\n", ...interfaces, `world guest {\n${exports.join("")}}\n`].join(
    "\n",
  );
}

/** Each method can fail, because TypeScript does not check `@throws`. */
function interfaceLines(methods: DeclaredClass["methods"]): string[] {
  // Types and functions share one namespace. Callers do not see the names of types.
  const used = new Set(Object.keys(methods).map(letters));
  let json = "json";
  for (let number = 2; used.has(json); number++) json = `json${number}`;

  const functions = Object.entries(methods).map(([name, { types }]) => {
    const print = (schema: Schema) => carrierOf(schema, types.$defs).replace("json", json);
    const params = types.params.map(({ name: param, schema, isOptional }) => {
      return `%${kebab(param)}: ${isOptional ? `option<${print(schema)}>` : print(schema)}`;
    });
    const result = types.result ? print(types.result) : "_";
    return `%${kebab(name)}: func(${params.join(", ")}) -> result<${result}, ${json}>;`;
  });
  return [`record ${json} { json-text: string }`, ...functions];
}
