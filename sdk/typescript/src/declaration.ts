// Joins the signature of a method in WIT with its types in TypeScript, which bin/declaration.js has derived as JSON Schemas.
//
// WIT decides how a value travels. The schema adds what WIT cannot say: that a string is a `Date`, a list is a `Set`, an option is
// `null`, and what a `json` contains. The result is a type of wit.js with these further members:
//
//   convert      `encode` and `decode`, between the value and the JSON that travels
//   none         in an option: the value of none
//   keepsNull    in an option: `null` is a value, and only `undefined` is none
//   optional     in a record: the members that are left out if they are none
import { shown, ValueError } from "./errors.js";
import { outcomeConverter } from "./outcome.js";
import { ANY, Codec, own, resolved } from "./values.js";
import { ANY_ERROR } from "./wit.js";

/** The key of the methods that the source calls with a computed class name. */
export const ANY_CLASS = "*";
/** Takes the place of a method that the source calls with contradicting types. */
export const AMBIGUOUS = "ambiguous";
/** The scalar types of JSON, with their types in WIT. */
export const SCALARS = { boolean: "bool", number: "f64", string: "string" };

const SET = {
  encode(value) {
    if (!(value instanceof Set)) throw new ValueError(`expected set, found ${shown(value)}`);
    return [...value];
  },
  decode: (items) => new Set(items),
};

/** Splits a type into the `branches` other than `null` and `undefined`, and whether it allows those two. */
export function split(schema, definitions) {
  const all = (resolved(schema, definitions).anyOf ?? [schema]).map((branch) => resolved(branch, definitions));
  return {
    branches: all.filter(({ type }) => type !== "null"),
    hasNull: all.some(({ type, format }) => !type || (type === "null" && !format)),
    hasUndefined: all.some(({ type, format }) => !type || format === "undefined"),
  };
}

/** The methods that a project declares or calls. */
export class Declaration {
  /** `constructors` are the classes of values, by their names in the schemas. */
  constructor({ classes = {}, callees = {} } = {}, constructors = {}) {
    this.classes = classes;
    this.callees = callees;
    this.constructors = constructors;
  }

  /** The types of a method: `{ params, result, $defs }`. Undefined if the build has not seen them. */
  types(className, name) {
    const candidates = [
      own(own(this.classes, className)?.methods, name)?.types,
      own(own(this.callees, className), name),
      own(this.callees[ANY_CLASS], name),
    ];
    const types = candidates.find((types) => types !== undefined);
    if (types !== AMBIGUOUS) return types ?? undefined;
    throw new ValueError(`the project calls ${name} with different types; write the name of ${className} as a literal, always with one type`);
  }

  /** The signature of a method of the project. Undefined with a hand-written world, whose signatures the host has. */
  exported(className, name) {
    const { signature, types } = this.classes[className].methods[name];
    return signature && { ...this.join(signature, types), err: ANY_ERROR };
  }

  /** Returns a signature of wit.js with the `types` of its method. */
  join(signature, types) {
    if (!types) return signature;
    const scope = { definitions: types.$defs, codec: Codec.forPassing(types.$defs, this.constructors) };
    const param = ([name, type], index) => {
      const { schema, isOptional, outcome } = types.params[index] ?? {};
      if (outcome) return [name, { ...type, convert: outcomeConverter(Codec.forReplies(types.$defs, this.constructors), outcome) }];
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

/** Where the schema has another structure than the type, as for a variant of a hand-written world, the type remains as it is. */
function joined(type, schema, scope, isOptional = false) {
  if (!schema) return type;
  const { codec, definitions } = scope;
  const { branches, hasNull, hasUndefined } = split(schema, definitions);
  const only = branches.length === 1 ? branches[0] : ANY;
  const convert = { encode: (value) => codec.encode(schema, value), decode: (json) => codec.decode(schema, json) };
  switch (type.kind) {
    case "json":
      return { ...type, convert };
    case "option": {
      const none = hasNull && !hasUndefined && !isOptional ? null : undefined;
      const keepsNull = hasNull && isOptional && type.of[0].kind === "json";
      return { ...type, of: [joined(type.of[0], schema, scope)], none, keepsNull };
    }
    case "list":
      return { ...type, of: [joined(type.of[0], only.items, scope)], convert: only.format === "set" ? SET : undefined };
    case "tuple":
      return { ...type, of: type.of.map((item, index) => joined(item, only.prefixItems?.[index], scope)) };
    case "record": {
      const optional = Object.keys(only.properties ?? {}).filter((key) => !only.required.includes(key));
      return { ...type, of: type.of.map(([name, member, key]) => [name, joined(member, own(only.properties, key), scope), key]), optional };
    }
    default: {
      const isNarrower = (branch) => SCALARS[branch.type] === type.kind && ("const" in branch || branch.format);
      return branches.length > 0 && branches.every(isNarrower) ? { ...type, convert } : type;
    }
  }
}
