// Joins the signature of a method in WIT with its types in TypeScript, which bin/declaration.ts has
// derived as JSON Schemas.
//
// WIT decides how a value travels. The schema adds what WIT cannot say: that a string is a `Date`,
// a list is a `Set`, an option is `null`, and what a `json` contains.
import { shown, ValueError } from "./errors.js";
import { outcomeConverter } from "./outcome.js";
import type { StateSchema } from "./state.js";
import {
  ANY,
  Codec,
  own,
  resolved,
  type Converter,
  type Definitions,
  type Schema,
  type ValueClasses,
} from "./values.js";
import {
  ANY_ERROR,
  type Param,
  type RecordMember,
  type ScalarKind,
  type Signature,
  type WitType,
} from "./wit.js";

export interface ParamType {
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
  $defs: Definitions;
}

/** What the host learns about a method besides its signature. */
export interface MethodMarks {
  doc?: string;
  readonly?: boolean;
  atomic?: boolean;
  task?: boolean;
  workflow?: boolean;
}

/** With a hand-written world, a method has only its marks. */
export interface DeclaredMethod extends MethodMarks {
  paramNames?: string[];
  types?: MethodTypes;
  signature?: Signature;
}

export interface DeclaredClass {
  exportName: string;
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
/** Takes the place of a method that the source calls with contradicting types. */
export const AMBIGUOUS = "ambiguous";
const SCALARS: Partial<Record<string, ScalarKind>> = {
  boolean: "bool",
  number: "f64",
  string: "string",
};

/** The type in WIT for a scalar type of JSON; undefined for other types. */
export const scalarKind = ({ type }: Schema): ScalarKind | undefined => type && SCALARS[type];

const SET = {
  encode(value: unknown) {
    if (!(value instanceof Set)) throw new ValueError(`expected set, found ${shown(value)}`);
    return [...value];
  },
  decode: (items: unknown[]) => new Set(items),
};

/**
 * Splits a type into the `branches` other than `null` and `undefined`, and whether it allows those
 * two.
 */
export function split(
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

/** The methods that a project declares or calls. */
export class Declaration {
  readonly classes: Declared["classes"];
  readonly callees: Declared["callees"];
  readonly constructors: ValueClasses;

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
    const candidates = [
      own(own(this.classes, className)?.methods, name)?.types,
      own(own(this.callees, className), name),
      own(this.callees[ANY_CLASS], name),
    ];
    const types = candidates.find((candidate) => candidate !== undefined);
    if (types !== AMBIGUOUS) return types ?? undefined;
    throw new ValueError(
      `the project calls ${name} with different types; write the name of ${className} as a literal, always with one type`,
    );
  }

  /**
   * The signature of a method of the project. Undefined with a hand-written world, whose signatures
   * the host has.
   */
  exported(className: string, name: string): Signature | undefined {
    const { signature, types } = this.classes[className].methods[name];
    return signature && { ...this.join(signature, types), err: ANY_ERROR };
  }

  /** Returns a signature of wit.ts with the `types` of its method. */
  join(signature: Signature, types: MethodTypes | undefined): Signature {
    if (!types) return signature;
    const scope = {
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
    return {
      ...signature,
      params: signature.params.map(param),
      hasRest: types.params.at(-1)?.isRest,
      ok: signature.ok && joined(signature.ok, types.result, scope),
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
  scope: { codec: Codec; definitions: Definitions },
  isOptional = false,
): WitType {
  if (!schema) return type;
  const { codec, definitions } = scope;
  const { branches, hasNull, hasUndefined } = split(schema, definitions);
  const only = branches.length === 1 ? branches[0] : ANY;
  const convert: Converter = {
    encode: (value) => codec.encode(schema, value),
    decode: (json) => codec.decode(schema, json),
  };
  switch (type.kind) {
    case "json":
      return { ...type, convert };
    case "option": {
      const none = hasNull && !hasUndefined && !isOptional ? null : undefined;
      const keepsNull = hasNull && isOptional && type.of[0].kind === "json";
      return { ...type, of: [joined(type.of[0], schema, scope)], none, keepsNull };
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
          joined(member, own(only.properties, key), scope),
          key,
        ]),
        optional,
      };
    }
    default: {
      const isNarrower = (branch: Schema) =>
        scalarKind(branch) === type.kind && ("const" in branch || branch.format);
      return branches.length > 0 && branches.every(isNarrower) ? { ...type, convert } : type;
    }
  }
}
