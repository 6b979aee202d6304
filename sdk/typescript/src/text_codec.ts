// Converts values to JSON text and back, with the engine's own `JSON.stringify` and `JSON.parse`.
//
// QuickJS interprets its code, so `Codec` takes many times as long for a value as these functions
// do. But they know no types, and change some values silently: NaN, `-0`, long integers. So each
// schema is compiled once into a *pass*, which checks a value and replaces only the parts that JSON
// lacks. Plain data is copied only to drop the undeclared members of a passed object.
//
// A pass handles the common cases and throws for all others, valid or not. `Codec` then converts
// the value or explains the error, so it alone defines the format.
import { isOwnName } from "./generated.js";
import { parse, plain, stringify, type Json, type Members } from "./json.js";
import {
  accepting,
  acceptingOr,
  anything,
  arrayOf,
  boolean,
  constant,
  dateToText,
  giveUp,
  jsonPass,
  number,
  objectOf,
  recordOf,
  selectionOf,
  string,
  textToDate,
  type Condition,
  type Member,
  type Pass,
} from "./passes.js";
import { ANY_COMPARER, comparerOf, loaded, type Comparer, type Loaded } from "./snapshots.js";
import { ANY, isMemberName, tagOf, type Codec, type Schema } from "./values.js";

/** Converts the values of one type. Both functions throw for a value of another type. */
export interface TextCodec {
  stringify(value: unknown): string;
  /** Members that the text lacks are taken from `initial`. It is not called for a usual text. */
  parse(text: string, initial?: () => unknown): unknown;
}

/** Also reads values with their snapshots. */
export interface FieldCodec extends TextCodec {
  /** Like `parse`. */
  load(text: string, initial?: () => unknown): Loaded;
  /** Reads an array of values at once. Undefined if one of them is uncommon or invalid. */
  loadAll(text: string): Loaded[] | undefined;
  /** Converts, and may change, a result of `JSON.parse`. Throws if it is uncommon or invalid. */
  fromCommonJson(json: unknown): unknown;
}

/**
 * - `write`: before `JSON.stringify`.
 * - `read`: after `JSON.parse`.
 * - `convert`: the same, for a text that the host has validated.
 */
type Direction = "write" | "read" | "convert";

const { getPrototypeOf } = Object;

const exactJson = jsonPass({ allowsTags: true });
const untaggedJson = jsonPass({ allowsTags: false });

/** `general` reads a text for which the pass `read` has thrown. */
function loading(read: Pass, comparer: Comparer, general: TextCodec["parse"]) {
  return {
    fromCommonJson: (json: unknown) => read(json, 0),
    load(text: string, initial?: () => unknown) {
      try {
        return loaded(read(JSON.parse(text), 0), comparer);
      } catch {
        return loaded(general(text, initial), ANY_COMPARER);
      }
    },
    loadAll(text: string) {
      try {
        return (JSON.parse(text) as unknown[]).map((json) => {
          const value = read(json, 0);
          return { value, comparer, snapshot: comparer.take(value) };
        });
      } catch {
        return undefined;
      }
    },
  };
}

/** Converts values without a declared type, as {@link plain} does. They are read as JSON. */
export const PLAIN_JSON: FieldCodec = {
  ...loading(exactJson, ANY_COMPARER, parse),
  // An upgrade hook reads each value by its key, so that the host knows which ones it has read.
  loadAll: () => undefined,
  stringify(value) {
    try {
      return JSON.stringify(exactJson(value, 0));
    } catch {
      return stringify(plain(value));
    }
  },
  parse,
};

const isScalar = ({ type }: Schema) => type !== "array" && type !== "object";

/** Compiles the passes of one direction. */
class Compiler {
  #codec: Codec;
  #isWriting: boolean;
  #isValidated: boolean;
  #passes = new Map<Schema, Pass>();

  constructor(codec: Codec, direction: Direction) {
    this.#codec = codec;
    this.#isWriting = direction === "write";
    this.#isValidated = direction === "convert";
  }

  passOf(reference: Schema = ANY): Pass {
    const schema = this.#codec.resolve(reference);
    const known = this.#passes.get(schema);
    if (known) return known;
    // for a type that contains itself
    this.#passes.set(schema, (value, depth) => pass(value, depth));
    const pass = this.#compile(schema);
    this.#passes.set(schema, pass);
    return pass;
  }

  #compile(schema: Schema): Pass {
    if (this.#isValidated && this.#isPlain(schema, new Set())) return anything;
    if (schema.anyOf) return this.#union(schema);
    if ("const" in schema) return constant(schema.const!);
    switch (schema.format ?? schema.type) {
      case undefined:
        return untaggedJson;
      case "null":
        return constant(null);
      case "string":
        return string;
      case "boolean":
        return boolean;
      case "number":
        return number;
      case "date-time":
        return this.#isWriting ? dateToText : textToDate(this.#general(schema));
      case "array":
        return schema.prefixItems || schema.maxItems === 0
          ? this.#general(schema)
          : arrayOf(this.passOf(schema.items));
      case "set":
        return this.#set(schema);
      case "map":
        return this.#map(schema);
      case "object":
        return this.#object(schema);
      default:
        return this.#general(schema);
    }
  }

  /** Whether `JSON.parse` alone gives the value of a valid text. */
  #isPlain(reference: Schema | undefined, seen: Set<Schema>): boolean {
    const schema = this.#codec.resolve(reference ?? ANY);
    if (seen.has(schema)) return true;
    seen.add(schema);

    const arePlain = (parts: (Schema | undefined)[]) =>
      parts.every((part) => this.#isPlain(part, seen));
    if (schema.anyOf) return arePlain(schema.anyOf);
    if (!schema.type || schema.format || schema.class) return false;
    if (schema.type === "array") return arePlain([...(schema.prefixItems ?? []), schema.items]);
    if (schema.type !== "object") return true;
    const { properties, additionalProperties } = schema;
    const isClosed = properties && !additionalProperties;
    return arePlain([
      ...Object.values(properties ?? {}),
      ...(isClosed ? [] : [additionalProperties]),
    ]);
  }

  /** Leaves one part of a value to the codec. */
  #general(schema: Schema): Pass {
    const codec = this.#codec;
    return this.#isWriting
      ? (value, depth) => exactJson(codec.encode(schema, value, depth), depth)
      : (json, depth) => codec.decode(schema, exactJson(json, depth) as Json);
  }

  #set(schema: Schema): Pass {
    const items = arrayOf(this.passOf(schema.items));
    if (!this.#isWriting) return (json, depth) => new Set(items(json, depth) as unknown[]);
    return (value, depth) =>
      getPrototypeOf(value) === Set.prototype
        ? items([...(value as Set<unknown>)], depth)
        : giveUp();
  }

  #map(schema: Schema): Pass {
    const general = this.#general(schema);
    const key = this.#codec.resolve(schema.propertyNames ?? ANY);
    if (key.type !== "string" || key.format || "const" in key) return general;
    const entries = objectOf([], this.passOf(schema.additionalProperties));
    if (!this.#isWriting) {
      return (json, depth) =>
        Array.isArray(json)
          ? general(json, depth)
          : new Map(Object.entries(entries(json, depth) as Members));
    }
    return (value, depth) => {
      const map = value as Map<unknown, unknown>;
      return getPrototypeOf(map) === Map.prototype && [...map.keys()].every(isMemberName)
        ? entries(Object.fromEntries(map), depth)
        : general(map, depth);
    };
  }

  #object({ properties, required, additionalProperties, class: className }: Schema): Pass {
    const declared = Object.entries(properties ?? {}).map(([name, type]) => ({
      name,
      pass: this.passOf(type),
      isRequired: required!.includes(name),
    }));
    const isClosed = properties && !additionalProperties;
    const members =
      isClosed && declared.every(({ name }) => isOwnName(name))
        ? this.#record(declared)
        : objectOf(declared, isClosed ? giveUp : this.passOf(additionalProperties));
    if (!className) return members;

    const prototype = () => this.#codec.constructorOf(className).prototype;
    if (!this.#isWriting) {
      return (json, depth) => Object.setPrototypeOf(members(json, depth), prototype());
    }
    // The copy lacks a method `toJSON` that the class may have.
    return (value, depth) =>
      getPrototypeOf(value) === prototype() ? members({ ...(value as Members) }, depth) : giveUp();
  }

  #record(members: Member[]): Pass {
    const { isPassing, readsRecords } = this.#codec;
    const dropsOthers = isPassing && !this.#isValidated && (this.#isWriting || !readsRecords);
    return dropsOthers ? selectionOf(members) : recordOf(members, !this.#isWriting);
  }

  /** A scalar whose type JSON has is never tagged. */
  #union(union: Schema): Pass {
    const branches = union.anyOf!.map((branch) => this.#codec.resolve(branch));
    // In a validated text too, only a check tells which branch a value has.
    const scalars = this.#isValidated ? new Compiler(this.#codec, "read") : this;
    const conditionOf = (branch: Schema) =>
      isScalar(branch) && branch.type ? scalars.passOf(branch).condition : undefined;
    const conditions = branches.flatMap((branch) => conditionOf(branch) ?? []);
    const isPlainScalar: Condition = (it) =>
      `(${conditions.map((condition) => condition(it)).join(" || ") || false})`;
    const others = branches.filter((branch) => !conditionOf(branch));
    if (others.length === 0) return accepting(isPlainScalar);

    const [first] = others;
    if (others.length === 1 && first.format === "date-time" && !tagOf(first, branches)) {
      return acceptingOr(isPlainScalar, this.passOf(first));
    }
    const general = this.#general(union);
    const composite = this.#composite(branches.filter((branch) => !isScalar(branch))) ?? general;
    return acceptingOr(isPlainScalar, (value, depth) =>
      (typeof value === "object" && value !== null ? composite : general)(value, depth),
    );
  }

  /**
   * The pass for the arrays and objects of a union, if they need no tags: there is only one such
   * branch, or a constant member tells them apart.
   */
  #composite(branches: Schema[]): Pass | undefined {
    if (branches.length === 0 || branches.some((one) => one.format || one.class)) return undefined;
    const passes = branches.map((branch) => this.passOf(branch));
    const choosing =
      (choose: (value: Members) => Pass | undefined): Pass =>
      (value, depth) => {
        const pass = choose(value as Members);
        return pass && !("$type" in (value as Members)) ? pass(value, depth) : giveUp();
      };
    if (branches.length === 1) return choosing(() => passes[0]);

    for (const name of branches[0].required ?? []) {
      const byConstant = new Map<unknown, Pass>(
        branches.map((branch, index) => [branch.properties?.[name]?.const, passes[index]]),
      );
      if (byConstant.size === branches.length && !byConstant.has(undefined)) {
        return choosing((value) => byConstant.get(value[name]));
      }
    }
    return undefined;
  }
}

/**
 * Compiles a schema. Call it while the modules load, so that the build does it for all calls.
 * `isValidated` says that it only parses texts that the host has checked against the schema.
 */
export function textCodec(codec: Codec, schema: Schema, isValidated = false): TextCodec {
  const read = new Compiler(codec, isValidated ? "convert" : "read").passOf(schema);
  return converting(codec, schema, read);
}

/** Like {@link textCodec}, for stored values. */
export function fieldCodec(codec: Codec, schema: Schema): FieldCodec {
  const read = new Compiler(codec, "read").passOf(schema);
  return {
    ...converting(codec, schema, read),
    ...loading(read, comparerOf(codec, schema), (text, initial) =>
      codec.decode(schema, parse(text), initial?.()),
    ),
  };
}

function converting(codec: Codec, schema: Schema, read: Pass): TextCodec {
  const write = new Compiler(codec, "write").passOf(schema);
  return {
    stringify(value) {
      try {
        return JSON.stringify(write(value, 0));
      } catch {
        return stringify(codec.encode(schema, value));
      }
    },
    parse(text, initial) {
      try {
        return read(JSON.parse(text), 0);
      } catch {
        return codec.decode(schema, parse(text), initial?.());
      }
    },
  };
}
