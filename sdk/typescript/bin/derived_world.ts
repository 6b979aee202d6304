// Prints the world of a project that has no hand-written one.
//
// The schema of a method is its contract, and WIT only carries the values: see `carrierSignature`.
import type { Declared } from "../src/declaration.js";
import { kebab, letters } from "../src/names.js";
import type { Signature, WitType } from "../src/wit.js";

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
    const lines = interfaceLines(Object.values(methods).map((method) => method.signature!));
    return `interface %${interfaceName(name)} {\n${lines.map((line) => `    ${line}\n`).join("")}}\n`;
  });
  const exports = Object.keys(classes).map((name) => `    export %${interfaceName(name)};\n`);
  return ["package local:guest;\n", ...interfaces, `world guest {\n${exports.join("")}}\n`].join(
    "\n",
  );
}

function interfaceLines(signatures: Signature[]): string[] {
  // Types and functions share one namespace. Callers do not see the names of types.
  const used = new Set(signatures.map(({ name }) => letters(name)));
  let json = "json";
  for (let number = 2; used.has(json); number++) json = `json${number}`;

  const print = ({ kind, of }: WitType): string => {
    if (kind === "option") return `option<${print(of[0])}>`;
    if (kind === "bytes") return "list<u8>";
    return kind === "json" ? json : kind;
  };
  const functions = signatures.map(({ name, params, ok }) => {
    const list = params.map(([param, type]) => `%${param}: ${print(type)}`).join(", ");
    return `%${name}: func(${list}) -> result<${ok ? print(ok) : "_"}, ${json}>;`;
  });
  return [`record ${json} { json-text: string }`, ...functions];
}
