// The schema of a state as the host gets it: with the initial values and the order of each type,
// so that an index agrees with what a method sees. docs/reference/values.md lists the keywords.
//
// These keywords are not in the schemas of bin/schema.ts, because journals store digests of those.
import { isPlainObject, mapMembers, stringify, type Json, type JsonObject } from "./json.js";
import { own, resolved, type Codec, type Definitions, type Schema } from "./values.js";

/** The initial value of a property that has one. */
export interface Initial {
  /** The value in one instance. Undefined if that is not known, or cannot be stored. */
  sample: Json | undefined;
  /** Whether each instance has this value. */
  isConstant: boolean;
}

type OrderedSchema = Schema & { order?: "none" };

/** The length of the longest string that a schema, whose size is limited, has as a `default`. */
const DEFAULT_LENGTH_MAX = 1000;

/** Returns the JSON text of the schema. */
export function describeState(
  codec: Codec,
  {
    type,
    properties = {},
    $defs = {},
    constantMembers = [],
  }: Schema & { constantMembers?: string[] },
  initials: ReadonlyMap<string, Initial>,
): string {
  const computed: string[] = [];
  const fields = mapMembers(Object.keys(properties), (name): Schema => {
    const schema = properties[name];
    const initial = initials.get(name);
    if (!initial) return schema;

    const { sample, isConstant } = initial;
    const isDeclared = sample !== undefined && isDeclarable(sample);
    if (!isConstant || !isDeclared) computed.push(name);
    // The sample of a computed record tells a deployment which new members have initial values.
    if (!isDeclared || !(isConstant || isPlainObject(sample))) return schema;
    const filled = withMemberDefaults(schema, sample, isConstant, $defs);
    if (isConstant) return { ...filled, default: sample };
    return {
      ...withComputedMembers(filled, sample, name, constantMembers),
      default: constantParts(sample, name, constantMembers),
    };
  });

  const finished = (schemas: Definitions) =>
    mapMembers(Object.keys(schemas), (name) => withOrders(schemas[name], $defs));
  return stringify({
    ...(codec.withTags({ type, properties: finished(fields), $defs: finished($defs) }) as object),
    computedFields: computed,
    stringOrder: "utf-16",
    // A record is written with the members that it was read with, so a rollback loses none.
    keepsUnknownMembers: true,
  });
}

/** The host rejects a schema with a lone surrogate, which is written as an escape. */
const isDeclarable = (json: Json): boolean =>
  (typeof json !== "string" || json.length <= DEFAULT_LENGTH_MAX) &&
  !stringify(json).replaceAll("\\\\", "").includes("\\ud");

/**
 * Replaces each computed member of a sample by null. An index takes the members of the sample for
 * those that a stored record lacks, so a random one must not remain.
 */
function constantParts(sample: Json, path: string, constantPaths: string[]): Json {
  if (constantPaths.includes(path)) return sample;
  if (!isPlainObject(sample)) return null;
  const members = sample as JsonObject;
  return mapMembers(Object.keys(members), (name) =>
    constantParts(members[name], `${path}/${name}`, constantPaths),
  );
}

/**
 * A stored record gets the members that it lacks from the initial value of its property. Two
 * properties of one type can have different initial values, so the result is a copy of the type.
 */
function withMemberDefaults(
  reference: Schema,
  initial: Json,
  isConstant: boolean,
  definitions: Definitions,
  isBranch = false,
): Schema {
  if (!isPlainObject(initial)) return reference;
  const schema = { ...resolved(reference, definitions), default: reference.default };
  const { anyOf, properties } = schema;
  if (anyOf) {
    const filled = (branch: Schema) =>
      withMemberDefaults(branch, initial, isConstant, definitions, true);
    return { ...schema, anyOf: anyOf.map(filled) };
  }
  if (!properties) return reference;

  const members = mapMembers(Object.keys(properties), (name): Schema => {
    const value = own(initial as JsonObject, name);
    if (value === undefined) return properties[name];

    const member = withMemberDefaults(properties[name], value, isConstant, definitions, isBranch);
    const literal = member.default;
    // In a union, the default of the member's class comes first.
    if (literal !== undefined && (isBranch || stringify(literal) === stringify(value))) {
      return member;
    }
    return { ...member, default: isConstant ? value : undefined };
  });
  return { ...schema, properties: members };
}

/**
 * Marks the members that a stored record takes from the computed parts of its property's initial
 * value. `schema` is a result of `withMemberDefaults`, so it has a copy of each such record.
 */
function withComputedMembers(
  schema: Schema,
  sample: Json,
  path: string,
  constantPaths: string[],
): Schema {
  if (!isPlainObject(sample) || constantPaths.includes(path)) return schema;
  const { anyOf, properties, required = [] } = schema;
  const branch = (part: Schema) => withComputedMembers(part, sample, path, constantPaths);
  if (anyOf) return { ...schema, anyOf: anyOf.map(branch) };
  if (!properties) return schema;

  const members = mapMembers(Object.keys(properties), (name): Schema => {
    const value = own(sample as JsonObject, name);
    const memberPath = `${path}/${name}`;
    if (value === undefined || constantPaths.includes(memberPath)) return properties[name];

    const member = withComputedMembers(properties[name], value, memberPath, constantPaths);
    const isComputed = required.includes(name) && member.default === undefined;
    return isComputed ? { ...member, computedDefault: true } : member;
  });
  return { ...schema, properties: members };
}

/**
 * Marks the types in a schema that `<` does not compare as their stored form. Also removes the
 * defaults of optional members, because a missing optional member stays missing.
 */
function withOrders(schema: Schema, definitions: Definitions): OrderedSchema {
  const inner = (part: Schema) => withOrders(part, definitions);
  const { anyOf, items, prefixItems, properties, required, additionalProperties } = schema;
  const member = (name: string) => {
    const type = inner(properties![name]);
    return required?.includes(name) ? type : { ...type, default: undefined };
  };
  return {
    ...schema,
    anyOf: anyOf?.map(inner),
    items: items && inner(items),
    prefixItems: prefixItems?.map(inner),
    properties: properties && mapMembers(Object.keys(properties), member),
    additionalProperties: additionalProperties && inner(additionalProperties),
    order: isUnordered(schema, definitions) ? "none" : undefined,
  };
}

/** Bytes have no order, and neither has a union such as `Date | string`. */
function isUnordered({ format, anyOf = [] }: Schema, definitions: Definitions): boolean {
  const kinds = anyOf.flatMap((branch) => scalarKind(resolved(branch, definitions)) ?? []);
  return format === "bytes" || new Set(kinds).size > 1;
}

/** Values of one kind can be compared with each other. Null, arrays and objects have no kind. */
function scalarKind({ type, format }: Schema): string | undefined {
  if (type === "number" || type === "integer") return "number";
  return type === "string" || type === "boolean" ? (format ?? type) : undefined;
}
