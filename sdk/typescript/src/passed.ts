// Passed values: arguments, results and errors. Their types are those of TypeScript, which
// bin/declaration.ts has derived as JSON Schemas.
//
// A value has three forms: the one that methods see (docs/reference/values.md), the JSON of calls,
// and its *carrier* in WIT, in which QuickJS passes it to and from the component.
import { named, shown, ValueError, within } from "./errors.js";
import { parse, plain, stringify, type Json, type JsonObject } from "./json.js";
import { spellingIn } from "./names.js";
import { outcomeConverter } from "./outcome.js";
import { textCodec, type TextCodec } from "./text_codec.js";
import {
  ANY,
  Codec,
  isOpen,
  own,
  resolved,
  type Converter,
  type Definitions,
  type Schema,
  type ValueClasses,
} from "./values.js";

export interface ParamType {
  name: string;
  schema: Schema;
  isOptional?: boolean;
  isRest?: boolean;
  /** The schema of `T`, if the parameter is an `Outcome<T>`. */
  outcome?: Schema;
}

/** Whether the build has made up the name of a parameter, which the source destructures. */
export const isUnnamed = ({ name }: ParamType, index: number): boolean =>
  name === `arg${index + 1}`;

/** The types that a method has in TypeScript. */
export interface MethodTypes {
  params: ParamType[];
  result?: Schema;
  /** The payload of its `MethodError`, if `@throws` declares it. */
  error?: Schema;
  $defs: Definitions;
}

/** A type of WIT. `json` stands for a record whose only member is `json-text`. */
export type Carrier = "bool" | "f64" | "string" | "list<u8>" | "json";

/** Converts the values of one type. Its functions throw a `ValueError` for another type. */
export interface PassedType extends TextCodec {
  /** Accepts the valid values. Absent unless QuickJS passes them as a method sees them. */
  isValidAsIs?: (value: unknown) => boolean;
  fromCarrier(carried: unknown): unknown;
  toCarrier(value: unknown): unknown;
}

const isText = (value: unknown): value is string =>
  typeof value === "string" && value.isWellFormed();

const SCALARS: Partial<Record<string, Carrier>> = {
  boolean: "bool",
  number: "f64",
  string: "string",
};

/** QuickJS would coerce any other value, or trap without a source line. */
const CARRIES: Record<Exclude<Carrier, "json">, (value: unknown) => boolean> = {
  bool: (value) => typeof value === "boolean",
  f64: Number.isFinite,
  string: isText,
  "list<u8>": (value) => value instanceof Uint8Array,
};

/** Checks a string for the host. */
export function checkedText(what: string, value: unknown): string {
  if (!isText(value)) throw new TypeError(`${what} must be a valid string, not ${shown(value)}`);
  return value;
}

const branchesOf = (schema: Schema, definitions: Definitions): Schema[] =>
  (resolved(schema, definitions).anyOf ?? [schema]).map((branch) => resolved(branch, definitions));

/**
 * A scalar travels as one, so that the guest need not parse it. Any other value is `json`. The
 * option of an optional parameter is not a part of its carrier.
 */
export function carrierOf(schema: Schema, definitions: Definitions): Carrier {
  const [first, ...others] = branchesOf(schema, definitions);
  const scalar = first.type && SCALARS[first.type];
  if (!scalar || others.some((it) => it.type !== first.type || it.format !== first.format)) {
    return "json";
  }
  return first.format === "bytes" ? "list<u8>" : scalar;
}

const jsonType = (text: TextCodec): PassedType => ({
  ...text,
  fromCarrier: (carried) => text.parse((carried as { jsonText: string }).jsonText),
  toCarrier: (value) => ({ jsonText: text.stringify(value) }),
});

const convertedType = ({ encode, decode }: Converter): PassedType =>
  jsonType({
    stringify: (value) => stringify(encode(value)),
    parse: (text) => decode(parse(text)),
  });

function passedType(
  codec: Codec,
  schema: Schema,
  definitions: Definitions,
  isValidated = false,
): PassedType {
  const text = textCodec(codec, schema, isValidated);
  const carrier = carrierOf(schema, definitions);
  if (carrier === "json") return jsonType(text);

  const carries = CARRIES[carrier];
  const isAsIs =
    carrier === "list<u8>" ||
    branchesOf(schema, definitions).some((branch) => !("const" in branch || branch.format));
  const toCarrier = (value: unknown) => {
    if (isAsIs && carries(value)) return value;
    const json = codec.encode(schema, value);
    if (carries(json)) return json;
    throw new ValueError(`expected a string without lone surrogates, found ${shown(value)}`);
  };
  return {
    isValidAsIs: isAsIs ? carries : undefined,
    fromCarrier: (carried) => (isAsIs ? carried : codec.decode(schema, carried as Json)),
    toCarrier,
    parse: text.parse,
    stringify: carrier === "string" ? (value) => JSON.stringify(toCarrier(value)) : text.stringify,
  };
}

const anyCodec = Codec.forPassing();

/**
 * The error of a method without `@throws`. Any payload is allowed: one that `any` cannot hold
 * travels as its plain JSON.
 */
export const ANY_ERROR: Converter = {
  decode: (json) => anyCodec.decode(ANY, json),
  encode(payload) {
    try {
      return anyCodec.encode(ANY, payload ?? null);
    } catch {
      return plain(
        payload instanceof Error
          ? { ...payload, name: payload.name, message: payload.message }
          : payload,
      );
    }
  },
};

/** Converts the values of one method, for its export and for its callers. */
export class PassedMethod {
  readonly params: (ParamType & { type: PassedType })[];
  /** Undefined if it returns nothing. */
  readonly result: PassedType | undefined;
  readonly error: PassedType;
  #hasUnnamedParam: boolean;

  /** `isForeign` says that the method is not one of this project, and so can have any language. */
  constructor(
    { params, result, error, $defs }: MethodTypes,
    classes: ValueClasses,
    isForeign: boolean,
  ) {
    const replies = Codec.forReplies($defs, classes);
    const codec = isForeign ? replies : Codec.forPassing($defs, classes);

    // Only an export parses its arguments, and the host has checked those.
    this.params = params.map((param) => ({
      ...param,
      type: param.outcome
        ? convertedType(outcomeConverter(replies, param.outcome))
        : passedType(codec, param.schema, $defs, true),
    }));
    this.#hasUnnamedParam = params.some(isUnnamed);
    this.result = result && passedType(codec, result, $defs);
    this.error =
      error && !isOpen(error) ? jsonType(textCodec(codec, error)) : convertedType(ANY_ERROR);
  }

  /** Converts what QuickJS has passed to the arguments of the method `name`. */
  argumentsFromCarriers(name: string, carried: unknown[]): unknown[] {
    const { params } = this;
    const values: unknown[] = [];
    try {
      for (let index = 0; index < params.length; index++) {
        const given = carried[index];
        values[index] = given == null ? undefined : params[index].type.fromCarrier(given);
      }
    } catch (error) {
      throw within(`${name}(${params[values.length].name})`, error);
    }
    return params.at(-1)?.isRest
      ? [...values.slice(0, -1), ...((values.at(-1) as unknown[] | undefined) ?? [])]
      : values;
  }

  /**
   * The JSON of the arguments of a call, by name. They keep the order of their declaration, by
   * which the host recognises a step that has recorded them by position. An optional argument that
   * is `undefined` is left out, because `null` is a value.
   *
   * A destructured parameter has no name that the callee could know, so such a method gets its
   * arguments by position.
   */
  argumentsText(args: unknown[]): string {
    const { params } = this;
    if (params.at(-1)?.isRest) {
      args = [...params.slice(0, -1).map((_, index) => args[index]), args.slice(params.length - 1)];
    }
    if (args.length > params.length) {
      throw new ValueError(`expected ${params.length} arguments, found ${args.length}`);
    }

    const given = params.flatMap(({ name, isOptional, type }, index) =>
      isOptional && args[index] === undefined
        ? []
        : [{ name, text: named(`(${name})`, () => type.stringify(args[index])) }],
    );
    const hasGap = given.some(({ name }, index) => name !== params[index].name);
    return hasGap || !this.#hasUnnamedParam
      ? `{${given.map(({ name, text }) => `${JSON.stringify(name)}:${text}`).join(",")}}`
      : `[${given.map(({ text }) => text).join(",")}]`;
  }

  /** Converts the JSON of a result, which is empty if the callee has returned nothing. */
  resultOf(text: string): unknown {
    if (text !== "") return this.result?.parse(text);
    // throws unless the type allows a method without a result
    this.result?.stringify(undefined);
    return undefined;
  }

  /**
   * Converts the JSON of an error. A method can pass on its callee's error, which need not have
   * the method's own error type. So an error that this type cannot reproduce is read as `unknown`.
   */
  errorOf(json: Json): unknown {
    try {
      const error = this.error.parse(stringify(json));
      if (isKept(json, parse(this.error.stringify(error)))) return error;
    } catch {
      // It has another type.
    }
    return ANY_ERROR.decode(json);
  }
}

/** Whether `kept` has each member of `given` that is not `null`, at any depth. */
function isKept(given: Json, kept: Json | undefined): boolean {
  if (given === null) return true;
  if (typeof given !== "object") return kept !== undefined;
  const members = kept as JsonObject | undefined;
  return Object.entries(given).every(([name, part]) =>
    isKept(part, own(members, name) ?? own(members, spellingIn(members, name) ?? name)),
  );
}

const anyText = textCodec(anyCodec, ANY);

/** Converts a call whose types the build has not seen: its values are plain JSON. */
export const UNTYPED: Pick<PassedMethod, "argumentsText" | "resultOf" | "errorOf"> = {
  argumentsText: (args) =>
    stringify(plain(args.slice(0, args.findLastIndex((arg) => arg !== undefined) + 1))),
  resultOf: (text) => (text === "" ? undefined : anyText.parse(text)),
  errorOf: ANY_ERROR.decode,
};
