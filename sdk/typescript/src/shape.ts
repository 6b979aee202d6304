// Checks a value against a type without converting it. Unlike a `Codec`, it follows the
// assignability of TypeScript: further members and overlapping branches of a union are allowed.
import { shown } from "./errors.js";
import type { Members } from "./json.js";
import { own, resolved, type Definitions, type Schema } from "./values.js";

/** The name of a value's type, as `format` or `type` of a schema has it. */
function kindOf(value: unknown): string {
  if (typeof value !== "object") return typeof value;
  if (value === null) return "null";
  if (Object.getPrototypeOf(value) === Object.prototype) return "object";
  if (Array.isArray(value)) return "array";
  if (value instanceof Date) return "date-time";
  if (value instanceof Uint8Array) return "bytes";
  if (value instanceof Set) return "set";
  return value instanceof Map ? "map" : "object";
}

/**
 * Returns where and how a value differs from a type, as in `.total: expected number, found "9"`.
 * Undefined if it has the type.
 */
export function misfit(
  reference: Schema | undefined,
  value: unknown,
  definitions: Definitions,
): string | undefined {
  if (!reference) return undefined;
  const schema = reference.$ref ? resolved(reference, definitions) : reference;
  if (schema.anyOf) return unionMisfit(schema.anyOf, value, definitions);

  const kind = schema.format ?? schema.type;
  if (!kind) return undefined;
  if ("const" in schema ? value !== schema.const : kind !== kindOf(value)) {
    return `: expected ${"const" in schema ? shown(schema.const) : kind}, found ${shown(value)}`;
  }

  switch (kind) {
    case "object":
      return membersMisfit(schema, value as Members, definitions);
    case "array":
      return itemsMisfit(schema, value as unknown[], definitions);
    case "set":
      return itemsMisfit(schema, [...(value as Set<unknown>)], definitions);
    case "map": {
      const prefixItems = [schema.propertyNames!, schema.additionalProperties!];
      const entries = [...(value as Map<unknown, unknown>)];
      return itemsMisfit({ items: { type: "array", prefixItems } }, entries, definitions);
    }
    default:
      return undefined;
  }
}

function unionMisfit(branches: Schema[], value: unknown, definitions: Definitions) {
  const problems = [];
  for (const branch of branches) {
    const problem = misfit(branch, value, definitions);
    if (!problem) return undefined;
    problems.push(problem);
  }
  // A problem with a path comes from a branch of the right kind.
  const inner = problems.find((problem) => !problem.startsWith(":"));
  return inner ?? `: ${shown(value)} has none of the types of the union`;
}

function itemsMisfit(schema: Schema, items: unknown[], definitions: Definitions) {
  if (items.length < (schema.minItems ?? 0) || items.length > (schema.maxItems ?? Infinity)) {
    return `: its type cannot have ${items.length} items`;
  }
  for (let index = 0; index < items.length; index++) {
    const problem = misfit(schema.prefixItems?.[index] ?? schema.items, items[index], definitions);
    if (problem) return `[${index}]${problem}`;
  }
  return undefined;
}

function membersMisfit(schema: Schema, members: Members, definitions: Definitions) {
  const { properties, required, additionalProperties } = schema;
  for (const name in additionalProperties ? { ...members, ...properties } : properties) {
    if (members[name] === undefined && !required?.includes(name)) continue;
    const type = own(properties, name) ?? additionalProperties;
    const problem = misfit(type, members[name], definitions);
    if (problem) return `.${name}${problem}`;
  }
  return undefined;
}
