// Joins the signature of a method in WIT with its types in TypeScript, which bin/declaration.ts has
// derived as JSON Schemas.
//
// WIT decides how a value travels, and the schema what a method sees. A derived world has only
// scalars and `json`. A callee with WIT of its own also has lists and records, and the schema adds
// what WIT cannot say: that a string is a `Date`, a list is a `Set`, or an option is `null`.
import { shown, ValueError } from "./errors.js";
import type { Json } from "./json.js";
import { kebab } from "./names.js";
import { outcomeConverter } from "./outcome.js";
import type { StateSchema } from "./state.js";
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
import {
  ANY_ERROR,
  parseSignature,
  type Param,
  type RecordMember,
  type ScalarKind,
  type Signature,
  type WitType,
} from "./wit.js";

export interface ParamType {
  name: string;
  schema: Schema;
  isOptional?: boolean;
  isRest?: boolean;
  /** The schema of `T`, if the parameter is an `Outcome<T>`. */
  outcome?: Schema;
}

/** The types that a method has in TypeScript. */
export interface MethodTypes {
  params: ParamType[];
  result?: Schema;
  /** The payload of its `MethodError`, if `@throws` declares it. */
  error?: Schema;
  $defs: Definitions;
}

/** What `@public` opens: a method, or a static function, which `@public users` opens to users. */
export type PublicMark = "method" | "function" | "user-function";

/** What the host learns about a method besides its signature. */
export interface MethodMarks {
  doc?: string;
  readonly?: boolean;
  atomic?: boolean;
  task?: boolean;
  workflow?: boolean;
  public?: PublicMark;
  /** It gets replies, so it cannot be public. */
  reply?: boolean;
  /** No client can call it. */
  private?: boolean;
}

/** With a hand-written world, a method has only its marks. */
export interface DeclaredMethod extends MethodMarks {
  types?: MethodTypes;
  signature?: Signature;
}

/** What has the `fetch` that serves a class: the class, an instance, or the default export. */
export type HandlerOwner = "class" | "instance" | "application";

export interface DeclaredClass {
  /** Undefined if the source has no such class, but only a handler for it. */
  exportName?: string;
  handler?: HandlerOwner;
  /** Whether it has the method `authorize`. */
  authorize?: boolean;
  doc?: string;
  state: StateSchema;
  /** By their names in the source. */
  methods: Record<string, DeclaredMethod>;
}

/** The types with which the source calls a method. `null` if the signature in WIT is enough. */
export type CalleeTypes = MethodTypes | typeof AMBIGUOUS | null;

/** What the build reads from the source, and passes to the component as JSON. */
export interface Declared {
  classes: Record<string, DeclaredClass>;
  /** The methods that the source calls, by class and name. */
  callees: Record<string, Record<string, CalleeTypes>>;
}

/** The key of the methods that the source calls with a computed class name. */
export const ANY_CLASS = "*";
/** The key of the functions and tasks that the source declares with `external`. */
export const externalKey = (className: string = ANY_CLASS): string => `external ${className}`;
/** Takes the place of a method that the source calls with contradicting types. */
export const AMBIGUOUS = "ambiguous";
const JSON_TYPE: WitType = { kind: "json", of: [] };
const SCALARS: Partial<Record<string, ScalarKind>> = {
  boolean: "bool",
  number: "f64",
  string: "string",
};

/** The type in WIT for a scalar type of JSON; undefined for other types. */
const scalarKind = ({ type }: Schema): ScalarKind | undefined => type && SCALARS[type];

const SET = {
  encode(value: unknown) {
    if (!(value instanceof Set)) throw new ValueError(`expected set, found ${shown(value)}`);
    return [...value];
  },
  decode: (items: unknown[]) => new Set(items),
};

/** A 64-bit integer that the source declares as a `number`. */
const WIDE_NUMBER = {
  encode: (value: unknown) => value,
  decode(integer: bigint) {
    if (Number.isSafeInteger(Number(integer))) return Number(integer);
    throw new ValueError(`a number cannot hold ${integer}; declare a bigint`);
  },
};

/**
 * Splits a type into the `branches` other than `null` and `undefined`, and whether it allows those
 * two.
 */
function split(
  schema: Schema,
  definitions: Definitions,
): { branches: Schema[]; hasNull: boolean; hasUndefined: boolean } {
  const all = (resolved(schema, definitions).anyOf ?? [schema]).map((branch) =>
    resolved(branch, definitions),
  );
  return {
    branches: all.filter(({ type }) => type !== "null"),
    hasNull: all.some(({ type, format }) => !type || (type === "null" && !format)),
    hasUndefined: all.some(({ type, format }) => !type || format === "undefined"),
  };
}

/**
 * The signature in WIT that carries the values of a method. Each method can fail, because
 * TypeScript does not check `@throws`.
 */
export function carrierSignature(name: string, { params, result, $defs }: MethodTypes): Signature {
  const carried = params.map((param): Param => {
    const type = carrier(param.schema, $defs);
    return [kebab(param.name), param.isOptional ? { kind: "option", of: [type] } : type];
  });
  return {
    name: kebab(name),
    params: carried,
    ok: result && carrier(result, $defs),
    err: JSON_TYPE,
    canFail: true,
  };
}

/** A scalar travels as one, so that the guest need not parse it. Any other value is `json`. */
function carrier(schema: Schema, definitions: Definitions): WitType {
  const { branches, hasNull, hasUndefined } = split(schema, definitions);
  if (hasNull || hasUndefined) return JSON_TYPE;

  const [first] = branches;
  const kind = scalarKind(first);
  const isUniform = branches.every(
    ({ type, format }) => type === first.type && format === first.format,
  );
  if (!kind || !isUniform) return JSON_TYPE;
  return first.format === "bytes"
    ? { kind: "bytes", of: [{ kind: "u8", of: [] }] }
    : { kind, of: [] };
}

/** What converts the values of one method. */
interface Scope {
  codec: Codec;
  definitions: Definitions;
  /** Each schema is compiled once. For the classes of the project, the build does that. */
  textCodecs: Map<Schema, TextCodec>;
}

/** What all calls of one method have in common. */
export interface Callee {
  /** The name in WIT. */
  method: string;
  types?: MethodTypes;
  /** Its signature with these types. */
  joined?: Signature;
  /** The signature for the arguments. */
  sent?: Signature;
  /** Converts and checks the result of a method without a signature. */
  readResult: (json: Json) => unknown;
}

const contradiction = (className: string, name: string) =>
  new ValueError(
    `the project calls ${name} with different types; write the name of ${className} as a literal, always with one type`,
  );

/** The methods that a project declares or calls. */
export class Declaration {
  readonly classes: Declared["classes"];
  readonly callees: Declared["callees"];
  readonly constructors: ValueClasses;
  #textCodecs = new Map<Schema, TextCodec>();
  /** The replay of a workflow can prepare thousands of calls of one method. */
  #prepared = new Map<string, Callee>();

  /** `constructors` are the classes of values, by their names in the schemas. */
  constructor(
    { classes = {}, callees = {} }: Partial<Declared> = {},
    constructors: ValueClasses = {},
  ) {
    this.classes = classes;
    this.callees = callees;
    this.constructors = constructors;
  }

  /** The types of a method. Undefined if the build has not seen them. */
  types(className: string, name: string): MethodTypes | undefined {
    const types = this.#declared(className, name);
    if (types === AMBIGUOUS) throw contradiction(className, name);
    return types ?? undefined;
  }

  #declared(className: string, name: string): CalleeTypes | undefined {
    const candidates = [
      own(own(this.classes, className)?.methods, name)?.types,
      own(own(this.callees, className), name),
      own(this.callees[ANY_CLASS], name),
    ];
    return candidates.find((candidate) => candidate !== undefined);
  }

  /** Without a signature, only the types that the caller has declared can check a result. */
  #readResult(className: string, name: string, json: Json): unknown {
    const types = this.#declared(className, name);
    if (types === undefined) return json;
    if (types === null || types === AMBIGUOUS) throw contradiction(className, name);
    const codec = Codec.forReplies(types.$defs, this.constructors);
    return types.result && codec.decode(types.result, json);
  }

  /**
   * The signature of a method of the project. Undefined with a hand-written world, whose signatures
   * the host has.
   */
  exported(className: string, name: string): Signature | undefined {
    const { signature, types } = this.classes[className].methods[name];
    return signature && this.join({ ...signature, err: ANY_ERROR }, types);
  }

  /** Prepares the calls of a method. `signature` is the text of the host, if it has one. */
  callee(className: string, name: string, signature?: string | null): Callee {
    const key = `${className} ${name} ${signature}`;
    const known = this.#prepared.get(key);
    if (known) return known;

    const parsed = signature
      ? parseSignature(signature)
      : own(own(this.classes, className)?.methods, name)?.signature;
    const types = this.types(className, name);
    const typed = parsed && this.join(parsed, types);
    const callee = {
      method: parsed?.name ?? name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`),
      types,
      joined: typed,
      // Without a signature, the types that the caller has declared still select the members.
      sent: typed ?? (types && this.join(carrierSignature(name, types), types)),
      readResult: (json: Json) => this.#readResult(className, name, json),
    };
    this.#prepared.set(key, callee);
    return callee;
  }

  /** Returns a signature of wit.ts with the `types` of its method. */
  join(signature: Signature, types: MethodTypes | undefined): Signature {
    if (!types) return signature;
    const scope: Scope = {
      textCodecs: this.#textCodecs,
      definitions: types.$defs,
      codec: Codec.forPassing(types.$defs, this.constructors),
    };
    const param = ([name, type]: Param, index: number): Param => {
      const { schema, isOptional, outcome } = types.params[index] ?? {};
      if (outcome) {
        return [
          name,
          {
            ...type,
            convert: outcomeConverter(Codec.forReplies(types.$defs, this.constructors), outcome),
          },
        ];
      }
      return [name, joined(type, schema, scope, isOptional)];
    };
    const error = types.error && !isOpen(types.error) ? types.error : undefined;
    return {
      ...signature,
      params: signature.params.map(param),
      hasRest: types.params.at(-1)?.isRest,
      ok: signature.ok && joined(signature.ok, types.result, scope),
      err: signature.err && joined(signature.err, error, scope),
    };
  }
}

/**
 * Where the schema has another structure than the type, as for a variant of a hand-written world,
 * the type remains as it is.
 */
function joined(
  type: WitType,
  schema: Schema | undefined,
  scope: Scope,
  isOptional = false,
): WitType {
  if (!schema) return type;
  const { codec, definitions, textCodecs } = scope;
  const { branches, hasNull, hasUndefined } = split(schema, definitions);
  const only = branches.length === 1 ? branches[0] : ANY;
  const convert: Converter = {
    encode: (value) => codec.encode(schema, value),
    decode: (json) => codec.decode(schema, json),
  };
  switch (type.kind) {
    case "json":
      if (!textCodecs.has(schema)) textCodecs.set(schema, textCodec(codec, schema));
      return { ...type, convert, text: textCodecs.get(schema) };
    case "option": {
      const none = hasNull && !hasUndefined && !isOptional ? null : undefined;
      return { ...type, of: [joined(type.of[0], schema, scope)], none };
    }
    case "list":
      return {
        ...type,
        of: [joined(type.of[0], only.items, scope)],
        convert: only.format === "set" ? SET : undefined,
      };
    case "tuple":
      return {
        ...type,
        of: type.of.map((item, index) => joined(item, only.prefixItems?.[index], scope)),
      };
    case "record": {
      const optional = Object.keys(only.properties ?? {}).filter(
        (key) => !only.required!.includes(key),
      );
      return {
        ...type,
        of: type.of.map(([name, member, key]): RecordMember => [
          name,
          joined(member, own(only.properties, key), scope, optional.includes(key)),
          key,
        ]),
        optional,
      };
    }
    case "s64":
    case "u64":
      return only.type === "number" ? { ...type, convert: WIDE_NUMBER } : type;
    default: {
      const isNarrower = (branch: Schema) =>
        scalarKind(branch) === type.kind && ("const" in branch || branch.format);
      return branches.length > 0 && branches.every(isNarrower) ? { ...type, convert } : type;
    }
  }
}
