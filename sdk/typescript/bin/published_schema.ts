// The schema of a method as the host and all clients read it.
//
// The schemas of schema.ts describe values of TypeScript, and src/values.ts knows their JSON. The
// published ones are standard JSON Schema 2020-12, and spell that JSON out: tags, both forms of a
// map, and that an object has no other members.
import type { Json } from "../src/json.js";
import type { MethodTypes } from "../src/passed.js";
import {
  ANY,
  definitionName,
  resolved,
  tagOf,
  type Definitions,
  type Schema,
} from "../src/values.js";

type JsonSchema = { [keyword: string]: Json | JsonSchema | JsonSchema[] | undefined };

const STRING = { type: "string" };

const closedObject = (properties: Record<string, JsonSchema>, required: string[]): JsonSchema => ({
  type: "object",
  properties,
  required,
  additionalProperties: false,
});

/**
 * What the host sends for an `Outcome`. The `value` is open, because the callee can have another
 * language or declare more members; src/outcome.ts narrows it.
 */
const REPLY = closedObject(
  {
    key: STRING,
    value: {},
    failure: closedObject(
      { code: STRING, detail: STRING, error: { anyOf: [STRING, { type: "null" }] } },
      ["code", "detail"],
    ),
  },
  ["key"],
);

/** Returns the member `schema` of a method in the section `oprc:classes`. */
export function publishedSchema(
  name: string,
  { params, result, error, $defs }: MethodTypes,
): object {
  const publisher = new Publisher($defs);
  return {
    name,
    params: params.map((param) => ({
      name: param.name,
      required: !param.isOptional,
      schema: publisher.parameter(param),
    })),
    result: result && publisher.schema(result),
    error: publisher.schema(error ?? ANY),
    $defs: Object.fromEntries(publisher.definitions),
  };
}

class Publisher {
  #source: Definitions;
  /** The definitions that the published schemas refer to. */
  definitions = new Map<string, JsonSchema>();

  constructor(source: Definitions) {
    this.#source = source;
  }

  /** A client must know that the array of a rest parameter stands for all further arguments. */
  parameter({ outcome, isRest, schema }: MethodTypes["params"][number]): JsonSchema {
    if (outcome) return REPLY;
    if (!isRest) return this.schema(schema);
    const array = this.schema(resolved(schema, this.#source));
    return array.type ? { ...array, format: "rest" } : array;
  }

  schema(schema: Schema): JsonSchema {
    return {
      ...this.#constraints(schema),
      description: schema.description,
      default: schema.default,
    };
  }

  #constraints(schema: Schema): JsonSchema {
    if (schema.$ref) return this.#reference(schema.$ref);
    if (schema.anyOf) return this.#union(schema.anyOf);

    const { type, format } = schema;
    switch (format ?? type) {
      case "bytes":
        return { type, contentEncoding: "base64" };
      // A set has no `uniqueItems`, because two of its objects can have the same JSON.
      case "set":
      case "array":
        return {
          type,
          format,
          prefixItems: schema.prefixItems?.length
            ? schema.prefixItems.map((item) => this.schema(item))
            : undefined,
          items: schema.items && this.schema(schema.items),
          minItems: schema.minItems,
          maxItems: schema.maxItems,
        };
      case "map":
        return this.#map(schema);
      case "object":
        return this.#object(schema);
      default:
        return { type, format, const: schema.const, title: schema.title, pattern: schema.pattern };
    }
  }

  #reference($ref: string): JsonSchema {
    const name = definitionName($ref);
    if (!this.definitions.has(name)) {
      // The entry exists first, because the type can contain itself.
      this.definitions.set(name, {});
      this.definitions.set(name, this.schema(this.#source[name]));
    }
    return { $ref };
  }

  #union(parts: Schema[]): JsonSchema {
    const branches = parts.map((part) => resolved(part, this.#source));
    const isWord = (branch: Schema) => typeof branch.const === "string";
    // sorted, because the compiler's order depends on the rest of the source
    const words = [...new Set(branches.filter(isWord).map((word) => word.const!))].sort();
    const anyOf: JsonSchema[] = words.length > 0 ? [{ type: "string", enum: words }] : [];

    for (const [index, branch] of branches.entries()) {
      if (isWord(branch)) continue;
      const $value = this.schema(parts[index]);
      const tag = tagOf(branch, branches);
      anyOf.push(
        tag
          ? closedObject({ $type: { ...STRING, const: tag }, $value }, ["$type", "$value"])
          : $value,
      );
    }
    return anyOf.length === 1 ? anyOf[0] : { anyOf };
  }

  #map({ propertyNames = ANY, additionalProperties = ANY }: Schema): JsonSchema {
    const key = this.schema(propertyNames);
    const value = this.schema(additionalProperties);
    const pair = { type: "array", prefixItems: [key, value], minItems: 2, maxItems: 2 };
    return {
      anyOf: [
        { type: "object", format: "map", propertyNames: key, additionalProperties: value },
        { type: "array", format: "map", items: pair },
      ],
    };
  }

  #object({ properties, required, propertyNames, additionalProperties }: Schema): JsonSchema {
    const members = Object.entries(properties ?? {}).map(([name, member]) => [
      name,
      this.schema(member),
    ]);
    return {
      type: "object",
      properties: properties && Object.fromEntries(members),
      required,
      propertyNames: propertyNames && this.schema(propertyNames),
      additionalProperties: additionalProperties ? this.schema(additionalProperties) : false,
    };
  }
}
