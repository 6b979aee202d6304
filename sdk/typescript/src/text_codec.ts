// Converts values to JSON text and back, with the engine's own `JSON.stringify` and `JSON.parse`.
//
// QuickJS interprets its code, so `Codec` takes many times as long for a value as these functions
// do. But they know no types, and change some values silently: NaN, `-0`, long integers. So each
// schema is compiled once into a *pass*, which checks a value and replaces only the parts that JSON
// lacks. Plain data is copied only to drop the undeclared members of a passed object.
//
// A pass handles the common cases and throws for all others, valid or not. `Codec` then converts
// the value or explains the error, so it alone defines the format.
import { DEPTH_MAX, parse, plain, stringify, type Json, type Members } from "./json.js";
import { isRecordLike } from "./structural.js";
import { ANY, isMemberName, type Codec, type Schema } from "./values.js";

/** Converts the values of one type. Both functions throw for a value of another type. */
export interface TextCodec {
  stringify(value: unknown): string;
  /** Members that the text lacks are taken from `initial`. It is not called for a usual text. */
  parse(text: string, initial?: () => unknown): unknown;
}

/** Returns the value itself, or a copy in which some parts are converted. */
type Pass = (value: unknown, depth: number) => unknown;

interface Member {
  pass: Pass;
  isRequired: boolean;
}

const { getPrototypeOf, keys } = Object;
const OBJECT = Object.prototype;
const ARRAY = Array.prototype;
const EXACT_MAX = Number.MAX_SAFE_INTEGER;
const UNCOMMON = new Error("the value needs the general codec");

function giveUp(): never {
  throw UNCOMMON;
}

const string: Pass = (value) => (typeof value === "string" ? value : giveUp());
const boolean: Pass = (value) => (typeof value === "boolean" ? value : giveUp());

/** Accepts the numbers that both native functions keep exactly. */
const number: Pass = (value) =>
  typeof value === "number" &&
  value <= EXACT_MAX &&
  value >= -EXACT_MAX &&
  (value !== 0 || 1 / value > 0)
    ? value
    : giveUp();

function arrayOf(item: Pass): Pass {
  return (value, depth) => {
    if (getPrototypeOf(value) !== ARRAY || ++depth > DEPTH_MAX) giveUp();
    const items = value as unknown[];
    let result = items;
    for (let index = 0; index < items.length; index++) {
      const given = items[index];
      const converted = item(given, depth);
      if (converted === given) continue;
      if (result === items) result = items.slice();
      result[index] = converted;
    }
    return result;
  };
}

/** `rest` is for the members that are not `declared`. */
function objectOf(declared: [string, Member][], rest: Pass): Pass {
  const members: Record<string, Member> = Object.setPrototypeOf(Object.fromEntries(declared), null);
  const other: Member = { pass: rest, isRequired: false };
  const required = declared.filter(([, member]) => member.isRequired).length;

  return (value, depth) => {
    if (getPrototypeOf(value) !== OBJECT || ++depth > DEPTH_MAX) giveUp();
    const object = value as Members;
    const names = keys(object);
    let result = object;
    let missing = required;
    for (let index = names.length; index-- > 0;) {
      const name = names[index];
      const given = object[name];
      const member = members[name] ?? other;
      if (member.isRequired) missing--;
      else if (given === undefined) {
        // `JSON.stringify` leaves it out, which is right for an optional member.
        if (member === other) giveUp();
        continue;
      }
      // The most common member is checked without a call.
      if (member.pass === string && typeof given === "string") continue;

      const converted = member.pass(given, depth);
      if (converted === given) continue;
      if (result === object) result = { ...object };
      result[name] = converted;
    }
    return missing === 0 ? result : giveUp();
  };
}

/** Copies the `declared` members of an object or instance. No name may be one that all inherit. */
function selectionOf(declared: [string, Member][]): Pass {
  const members = declared.map(([name, member]) => ({ name, ...member }));
  return (value, depth) => {
    if ((getPrototypeOf(value) !== OBJECT && !isRecordLike(value)) || ++depth > DEPTH_MAX) giveUp();
    const result: Members = {};
    for (let index = 0; index < members.length; index++) {
      const { name, pass, isRequired } = members[index];
      const given = (value as Members)[name];
      if (given !== undefined) result[name] = pass(given, depth);
      else if (isRequired) giveUp();
    }
    return result;
  };
}

/** A pass for any JSON that the native functions keep exactly. */
function jsonPass({ allowsTags }: { allowsTags: boolean }): Pass {
  const pass: Pass = (value, depth) => {
    if (typeof value === "string" || typeof value === "boolean" || value === null) return value;
    if (typeof value !== "object") return number(value, depth);
    if (Array.isArray(value)) return array(value, depth);
    return allowsTags || !("$type" in value) ? object(value, depth) : giveUp();
  };
  const array = arrayOf(pass);
  const object = objectOf([], pass);
  return pass;
}

const exactJson = jsonPass({ allowsTags: true });
const untaggedJson = jsonPass({ allowsTags: false });

/** Converts values without a declared type, as {@link plain} does. They are read as JSON. */
export const PLAIN_JSON: TextCodec = {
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

/** Compiles the passes of one direction: before `JSON.stringify`, or after `JSON.parse`. */
class Compiler {
  #codec: Codec;
  #isWriting: boolean;
  #passes = new Map<Schema, Pass>();

  constructor(codec: Codec, direction: "write" | "read") {
    this.#codec = codec;
    this.#isWriting = direction === "write";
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
    if (schema.anyOf) return this.#union(schema);
    if ("const" in schema) return (value) => (Object.is(value, schema.const) ? value : giveUp());
    switch (schema.format ?? schema.type) {
      case undefined:
        return untaggedJson;
      case "string":
        return string;
      case "boolean":
        return boolean;
      case "number":
        return number;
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
    if (this.passOf(schema.propertyNames) !== string) return general;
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
    const declared = Object.entries(properties ?? {}).map(([name, type]): [string, Member] => [
      name,
      { pass: this.passOf(type), isRequired: required!.includes(name) },
    ]);
    const isClosed = properties && !additionalProperties;
    const { isPassing, readsRecords } = this.#codec;
    const dropsOthers = isPassing && (this.#isWriting || !readsRecords);
    const selects = isClosed && dropsOthers && !declared.some(([name]) => name in OBJECT);
    const members = selects
      ? selectionOf(declared)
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

  /** A scalar whose type JSON has is never tagged. */
  #union(union: Schema): Pass {
    const general = this.#general(union);
    const branches = union.anyOf!.map((branch) => this.#codec.resolve(branch));
    const scalars = branches.filter((branch) => isScalar(branch) && !branch.format);
    const constants = new Set<unknown>(scalars.flatMap((branch) => branch.const ?? []));
    const types = new Set<unknown>(scalars.flatMap((one) => ("const" in one ? [] : one.type)));
    const composite = this.#composite(branches.filter((branch) => !isScalar(branch))) ?? general;

    return (value, depth) => {
      const type = value === null ? "null" : typeof value;
      if (type === "object") return composite(value, depth);
      return (types.has(type) || constants.has(value) ? exactJson : general)(value, depth);
    };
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

/** Compiles a schema. Call it while the modules load, so that the build does it for all calls. */
export function textCodec(codec: Codec, schema: Schema): TextCodec {
  const write = new Compiler(codec, "write").passOf(schema);
  const read = new Compiler(codec, "read").passOf(schema);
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
