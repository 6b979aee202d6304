// Chooses the types of WIT for the methods of a declaration, and prints the world.
//
// A value gets a type of WIT if callers then see it as the source has it. Any other value is
// `json`, which the host passes unchanged.
import { scalarKind, split, type Declared, type MethodTypes } from "../src/declaration.js";
import { camel, kebab, letters } from "../src/names.js";
import type { Definitions, Schema } from "../src/values.js";
import type { Case, Param, RecordMember, Signature, WitType } from "../src/wit.js";

interface Scope {
  definitions: Definitions;
  isArgument: boolean;
  /** The schemas that contain the current one. */
  outer: Schema[];
}

const JSON_TYPE: WitType = { kind: "json", of: [] };
/** The host limits the depth and the size of a signature. Parts beyond these bounds are `json`. */
const DEPTH_MAX = 6;
const PARTS_MAX = 100;
/** The world and another export of the component have these names. */
const RESERVED = ["guest", "stored-state"];

/** The name of the interface that has the methods of a class. */
export const interfaceName = (className: string): string =>
  RESERVED.includes(kebab(className)) ? `${kebab(className)}-class` : kebab(className);

/**
 * Returns the signature of a method. Each method can fail, because TypeScript does not declare
 * that.
 */
export function deriveSignature(name: string, paramNames: string[], types: MethodTypes): Signature {
  const typeOf = (schema: Schema, isArgument: boolean, isOptional?: boolean) =>
    witType(schema, { definitions: types.$defs, isArgument, outer: [] }, isOptional);
  const params = types.params.map(({ schema, isOptional }, index): Param => [
    kebab(paramNames[index]),
    typeOf(schema, true, isOptional),
  ]);
  return {
    name: kebab(name),
    params,
    ok: types.result && typeOf(types.result, false),
    err: JSON_TYPE,
    canFail: true,
  };
}

function witType(schema: Schema, scope: Scope, isOptional = false): WitType {
  const { branches, hasNull, hasUndefined } = split(schema, scope.definitions);
  const option = (type: WitType): WitType => ({ kind: "option", of: [type] });
  // an option has only one way to be empty
  if (hasNull && (hasUndefined || isOptional)) return isOptional ? option(JSON_TYPE) : JSON_TYPE;
  const type =
    scalar(branches) ?? (branches.length === 1 ? composite(branches[0], scope) : undefined);
  const bounded = type && partsOf(type) <= PARTS_MAX ? type : JSON_TYPE;
  return hasNull || hasUndefined || isOptional ? option(bounded) : bounded;
}

function partsOf(type?: WitType): number {
  let count = 1;
  for (const part of type?.of ?? []) count += partsOf(Array.isArray(part) ? part[1] : part);
  return count;
}

function scalar(branches: Schema[]): WitType | undefined {
  const [first] = branches;
  const kind = first && scalarKind(first);
  if (
    !kind ||
    branches.some(({ type, format }) => type !== first.type || format !== first.format)
  ) {
    return undefined;
  }
  if (first.format === "bytes") return { kind: "bytes", of: [{ kind: "u8", of: [] }] };
  // sorted, because the compiler's order depends on the rest of the source
  const cases = [...new Set(branches.map((branch) => branch.const))].sort();
  const isCase = (name: unknown): name is string =>
    typeof name === "string" && kebab(name) === name;
  const isEnum = cases.length < PARTS_MAX && cases.every(isCase) && areDistinct(cases);
  return isEnum ? { kind: "enum", of: cases.map((name) => [name]) } : { kind, of: [] };
}

const areDistinct = (names: string[]) => new Set(names.map(letters)).size === names.length;

function composite(schema: Schema, scope: Scope): WitType | undefined {
  // WIT has no recursive types
  if (scope.outer.includes(schema) || scope.outer.length >= DEPTH_MAX) return undefined;
  const inner = (part: Schema, isOptional?: boolean) =>
    witType(part, { ...scope, outer: [...scope.outer, schema] }, isOptional);
  if (schema.type === "array") {
    if (!schema.prefixItems) return { kind: "list", of: [inner(schema.items!)] };
    const isFixed = schema.minItems === schema.maxItems && Boolean(schema.minItems);
    return isFixed
      ? { kind: "tuple", of: schema.prefixItems.map((item) => inner(item)) }
      : undefined;
  }

  const { properties, required = [] } = schema;
  if (!properties || schema.class || schema.additionalProperties) return undefined;
  const keys = Object.keys(properties);
  const isOptional = (key: string) => !required.includes(key);
  // The host accepts `unitPrice` for `unit-price` in an argument, but a result has the names of
  // WIT.
  const keepsName = (key: string) =>
    camel(kebab(key)) === key &&
    (scope.isArgument || kebab(key) === key) &&
    key !== "jsonText" &&
    !(key in {});
  const keepsValue = (key: string) =>
    !isOptional(key) || !split(properties[key], scope.definitions).hasNull;
  if (!keys.every((key) => keepsName(key) && keepsValue(key)) || !areDistinct(keys)) {
    return undefined;
  }
  return {
    kind: "record",
    of: keys.map((key) => [kebab(key), inner(properties[key], isOptional(key)), key]),
  };
}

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
  const definitions: string[] = [];
  const typeNames = new Map<string, string>();
  // Types and functions share one namespace. Callers do not see the names of types.
  const used = new Set(signatures.map(({ name }) => letters(name)));
  const define = (keyword: "record" | "enum", wanted: string, body: string): string => {
    if (typeNames.has(body)) return typeNames.get(body)!;
    let name = wanted;
    for (let number = 2; used.has(name); number++) name = wanted + number;
    used.add(name);
    typeNames.set(body, name);
    definitions.push(`${keyword} ${name} { ${body} }`);
    return name;
  };
  const members = (pairs: (Case | RecordMember)[]): string =>
    pairs.map(([name, type]) => (type ? `%${name}: ${print(type)}` : `%${name}`)).join(", ");
  const print = ({ kind, of }: WitType): string => {
    if (kind === "json") return define("record", "json", "json-text: string");
    if (kind === "record" || kind === "enum") {
      return define(kind, kind === "enum" ? "cases" : "members", members(of));
    }
    // a derived type has no variants, flags or results
    const parts = (of as WitType[]).map(print);
    return parts.length === 0 ? kind : `${kind === "bytes" ? "list" : kind}<${parts.join(", ")}>`;
  };
  const line = ({ name, params, ok, err }: Signature) =>
    `%${name}: func(${members(params)}) -> result<${ok ? print(ok) : "_"}, ${print(err!)}>;`;
  const functions = signatures.map(line);
  return [...definitions, ...functions];
}
