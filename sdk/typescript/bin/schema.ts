// Derives JSON Schemas from the types of TypeScript. The SDK stores and passes values by them
// (src/values.ts), and a deployment compares the schema of the state with that of the deployed
// class.
import type TS from "typescript6";

import type { StateSchema } from "../src/state.js";
import type { Definitions, Schema } from "../src/values.js";
import { ts } from "./compiler.js";
import { descriptionOf, hasTag } from "./doc_comments.js";
import { constantMembersOf, initialValueOf } from "./initial_values.js";

/** A class of the project whose instances are stored or passed. */
export interface ValueClass {
  /** Its name in the schemas, which is unique. */
  name: string;
  file: string;
  /** Its name in that file. */
  variable: string;
}

/** Derives the schema of a part of a type. `step` leads to the part, such as `.name`. */
type DerivePart = (part: TS.Type, step?: string) => Schema;

const { TypeFlags, SymbolFlags, ElementFlags } = ts;
/** A generic type can expand without end. */
const DEPTH_MAX = 50;

const PRIMITIVES: [TS.TypeFlags, Schema][] = [
  [TypeFlags.Any | TypeFlags.Unknown | TypeFlags.Never | TypeFlags.NonPrimitive, {}],
  [TypeFlags.Null, { type: "null" }],
  [TypeFlags.Undefined | TypeFlags.Void, { type: "null", format: "undefined" }],
  [TypeFlags.Boolean, { type: "boolean" }],
  [TypeFlags.Number, { type: "number" }],
  [TypeFlags.BigIntLike, { type: "integer", format: "bigint" }],
  [TypeFlags.String | TypeFlags.TemplateLiteral | TypeFlags.StringMapping, { type: "string" }],
];

/** The pattern of a number as a string. */
const NUMERAL = String.raw`-?[0-9]+(\.[0-9]+)?([eE][+-]?[0-9]+)?`;

/** What follows the name of a collection in the schema of a state. */
const SUFFIXES: Partial<Record<string, string>> = { FieldMap: "/*", FieldList: "/#" };

/** The value at `path` has a type that cannot be stored or passed. The message says why. */
export class UnsupportedType extends Error {
  readonly path: string;

  constructor(path: string, reason: string) {
    super(reason);
    this.path = path;
  }
}

/** A passed value has a type such as `object` or `{}`, which does not say what it may contain. */
export class UndeclaredMembers extends UnsupportedType {
  constructor(path: string) {
    super(
      path,
      "its type declares no members; declare them, or write `Record<string, unknown>` or `unknown`",
    );
  }
}

/**
 * What a schema is for. That of a passed value is a contract with callers: it has descriptions,
 * only `unknown` and `any` are open, and a member that is `undefined` is absent.
 */
type Purpose = "stored" | "passed";

/** Derives schemas that share their `definitions`. It cannot be used again after it has thrown. */
export class Deriver {
  #checker: TS.TypeChecker;
  definitions: Definitions = {};
  /** The name of the definition of each type that has one. */
  #names = new Map<TS.Type, string>();
  /** The arrays and unions that are being derived. One that contains itself gets a definition. */
  #open = new Set<TS.Type>();
  #classes: Map<TS.Declaration, ValueClass>;
  #isPassed: boolean;

  /** It adds the classes of values to the map `classes`, by their declarations. */
  constructor(
    checker: TS.TypeChecker,
    classes: Map<TS.Declaration, ValueClass>,
    purpose: Purpose = "stored",
  ) {
    this.#checker = checker;
    this.#classes = classes;
    this.#isPassed = purpose === "passed";
  }

  /** The schema of an argument or result. */
  value(type: TS.Type, path: string): Schema {
    return this.#derive(type, path, 0);
  }

  /** The schema of a value that has one of these types. */
  anyOf(types: TS.Type[], path: string): Schema {
    return this.#union(types, (part) => this.value(part, path));
  }

  /** The schema of an argument that is not left out. */
  argument(type: TS.Type, path: string): Schema {
    return this.#present(type, (part) => this.value(part, path)) ?? this.value(type, path);
  }

  /** Whether a type names `undefined`, so that a passed member or argument can be left out. */
  canBeAbsent(type: TS.Type): boolean {
    return this.#alternatives(type).some(isAbsence);
  }

  /**
   * The schema of the properties of a class. `onTransient` gets the name of each one that is left
   * out because of its type.
   */
  state(type: TS.Type, onTransient: (name: string) => void): StateSchema {
    const properties: [string, Schema][] = [];
    const computed: string[] = [];
    const constantMembers: string[] = [];
    const unset: string[] = [];
    for (const property of this.#dataMembers(type, "", (member) =>
      this.#isTransient(member, onTransient),
    )) {
      const { name } = property;
      const declared = this.#checker.getTypeOfSymbol(property);
      const suffix = isFromPackage(declared) ? SUFFIXES[declared.symbol.name] : undefined;
      if (suffix) {
        const [entry] = this.#checker.getTypeArguments(declared as TS.TypeReference);
        properties.push([name + suffix, this.#derive(entry, `${name}[]`, 0)]);
      } else if (declared.getCallSignatures().length === 0) {
        // not a method that is written as an arrow function
        properties.push([name, this.#derive(declared, name, 0)]);
        const initial = initialValueOf(this.#checker, type, property);
        if (initial === "none") unset.push(name);
        if (initial === "computed") {
          computed.push(name);
          constantMembers.push(...constantMembersOf(this.#checker, type, property));
        }
      }
    }
    return {
      type: "object",
      properties: Object.fromEntries(properties),
      computed,
      constantMembers,
      unset,
      $defs: this.definitions,
    };
  }

  /**
   * The SDK cannot reach a `#private` property. One that could hold state is rejected, so that this
   * state is not lost unnoticed.
   */
  #isTransient(member: TS.Symbol, onTransient: (name: string) => void): boolean {
    const isMarked = hasTag(member, "transient");
    if (!member.name.startsWith("#")) {
      if (isMarked) {
        throw new UnsupportedType(
          member.name,
          "it is marked as @transient, which only a #private property can be",
        );
      }
      return false;
    }
    const type = this.#checker.getTypeOfSymbol(member);
    if (isMarked || type.isLiteral() || type.getCallSignatures().length > 0) return true;
    try {
      const isCollection = ["FieldMap", "FieldList"].includes(
        type.getNonNullableType().symbol?.name,
      );
      if (!isCollection) new Deriver(this.#checker, new Map()).value(type, member.name);
    } catch (error) {
      if (!(error instanceof UnsupportedType)) throw error;
      // A collection or record with a part that cannot be stored still looks like state.
      if (error.path === member.name) {
        onTransient(member.name);
        return true;
      }
    }
    throw new UnsupportedType(
      member.name,
      `write \`private ${member.name.slice(1)}\` to store it, or mark it with /** @transient */`,
    );
  }

  #derive(type: TS.Type, path: string, depth: number): Schema {
    if (depth > DEPTH_MAX) throw new UnsupportedType(path, "its type is nested without end");
    if (this.#isPassed) {
      if (type.flags & TypeFlags.NonPrimitive) throw new UndeclaredMembers(path);
      if (isNever(type)) throw new UnsupportedType(path, "no value has the type never");
      if (isTemplate(type)) return { type: "string", pattern: patternOf(type) };
    }
    const primitive = PRIMITIVES.find(([flags]) => type.flags & flags);
    if (primitive) return primitive[1];
    if (type.flags & TypeFlags.BooleanLiteral) {
      return { type: "boolean", const: this.#checker.typeToString(type) === "true" };
    }
    if (type.isStringLiteral()) return { type: "string", const: type.value };
    if (type.isNumberLiteral()) {
      return { type: "number", const: type.value, title: type.symbol?.name };
    }
    if (type.flags & TypeFlags.Enum && !type.isUnion()) return { type: "number" };
    // a type parameter of a generic method
    if (type.flags & TypeFlags.InstantiableNonPrimitive) {
      const constraint = this.#checker.getBaseConstraintOfType(type);
      return constraint && constraint !== type ? this.#derive(constraint, path, depth + 1) : {};
    }
    // a branded type, such as `string & { __brand: "Id" }`
    const branded =
      type.isIntersection() && type.types.find((part) => !(part.flags & TypeFlags.Object));
    if (branded) return this.#derive(branded, path, depth);

    if (this.#open.has(type) && !this.#names.has(type)) this.#name(type);
    if (this.#names.has(type)) return this.#reference(type);
    this.#open.add(type);
    const schema = this.#composite(type, path, (part, step = "") =>
      this.#derive(part, path + step, depth + 1),
    );
    this.#open.delete(type);
    const symbol = this.#isPassed ? declaredName(this.#checker, type, schema) : undefined;
    const isDefined = this.#isPassed ? symbol : schema.properties;
    if (!this.#names.has(type) && !isDefined) return schema;
    this.definitions[this.#names.get(type) ?? this.#name(type)] = this.#described(schema, symbol);
    return this.#reference(type);
  }

  #described(schema: Schema, symbol: TS.Symbol | undefined): Schema {
    return described(schema, descriptionOf(this.#checker, symbol));
  }

  /** The branches of a union, also of one that constrains a type parameter; otherwise the type. */
  #alternatives(type: TS.Type): TS.Type[] {
    if (type.isUnion()) return type.types.flatMap((part) => this.#alternatives(part));
    const constraint =
      type.flags & TypeFlags.InstantiableNonPrimitive &&
      this.#checker.getBaseConstraintOfType(type);
    return constraint && constraint !== type ? this.#alternatives(constraint) : [type];
  }

  #union(types: TS.Type[], inner: DerivePart): Schema {
    if (types.length === 1) return inner(types[0]);
    const parts = new Set(types.flatMap((type) => this.#alternatives(type)));
    const branches = [...parts].map((part) => inner(part));
    return branches.some((branch) => Object.keys(branch).length === 0) ? {} : union(branches);
  }

  /** The schema of a type without `undefined`. There is none if no other value has the type. */
  #present(type: TS.Type, inner: DerivePart): Schema | undefined {
    if (!this.canBeAbsent(type)) return inner(type);
    const parts = this.#alternatives(type).filter((part) => !isAbsence(part));
    if (parts.length === 0) return undefined;
    // The compiler can restore the name of a union such as `Currency` in `Currency | undefined`.
    const named = this.#checker.getNonNullableType(type);
    const isSame = named.isUnion() && parts.every((part) => named.types.includes(part));
    return isSame ? inner(named) : this.#union(parts, inner);
  }

  #composite(type: TS.Type, path: string, inner: DerivePart): Schema {
    const checker = this.#checker;
    if (type.isUnion()) return this.#union(type.types, inner);
    const parts = isReference(type) ? checker.getTypeArguments(type) : [];
    if (checker.isArrayType(type)) {
      // the inferred type of `[]`
      if (this.#isPassed && isNever(parts[0])) return { type: "array", maxItems: 0 };
      return { type: "array", items: inner(parts[0], "[]") };
    }
    if (checker.isTupleType(type)) {
      return this.#tuple(
        type as TS.TupleTypeReference,
        path,
        parts.map((part, index) => inner(part, `[${index}]`)),
      );
    }
    switch (isFromPackage(type) && type.symbol.name) {
      case "Date":
        return { type: "string", format: "date-time" };
      case "Uint8Array":
        return { type: "string", format: "bytes" };
      case "Set":
      case "ReadonlySet":
        return { type: "array", format: "set", items: inner(parts[0], "[]") };
      case "Map":
      case "ReadonlyMap":
        return {
          type: "object",
          format: "map",
          propertyNames: inner(parts[0], "[key]"),
          additionalProperties: inner(parts[1], "[]"),
        };
      case "FieldMap":
      case "FieldList":
        throw new UnsupportedType(
          path,
          `a ${type.symbol.name} can only be a property of the class itself, and cannot be optional`,
        );
      default:
        return this.#object(type, path, inner);
    }
  }

  #tuple(type: TS.TupleTypeReference, path: string, items: Schema[]): Schema {
    const { elementFlags, minLength, fixedLength } = type.target;
    const hasRest = elementFlags.some((flags) => flags & ElementFlags.Variable);
    if (hasRest && fixedLength < items.length - 1) {
      throw new UnsupportedType(path, "the rest of a tuple must be at its end");
    }
    const rest = hasRest ? { items: items.at(-1) } : { maxItems: fixedLength };
    return {
      type: "array",
      prefixItems: items.slice(0, fixedLength),
      minItems: minLength,
      ...rest,
    };
  }

  #object(type: TS.Type, path: string, inner: DerivePart): Schema {
    const checker = this.#checker;
    const isClass = Boolean(type.symbol?.flags & SymbolFlags.Class);
    const hasMethods = type.getProperties().some((member) => member.flags & SymbolFlags.Method);
    const isCallable = type.getCallSignatures().length + type.getConstructSignatures().length > 0;
    if (
      !(type.flags & (TypeFlags.Object | TypeFlags.Intersection)) ||
      isCallable ||
      (isClass ? isFromPackage(type) : hasMethods)
    ) {
      throw new UnsupportedType(path, `it has the type ${checker.typeToString(type)}`);
    }
    const members = this.#dataMembers(type, `${path}.`);
    if (this.#isPassed) return this.#passedObject(type, members, path, inner);

    const entries = type.getStringIndexType() ?? type.getNumberIndexType();
    // `{}` is the type of a value whose members are not declared
    if (!isClass && members.length === 0) {
      return entries ? { type: "object", additionalProperties: inner(entries, "[]") } : {};
    }
    const properties = members.map((member) => {
      const schema = inner(checker.getTypeOfSymbol(member), `.${member.name}`);
      return [member.name, { ...schema, ...(isClass && literalDefault(member.valueDeclaration)) }];
    });
    return {
      type: "object",
      class: isClass ? this.#register(type.symbol.valueDeclaration!, path) : undefined,
      properties: Object.fromEntries(properties),
      required: members
        .filter((member) => !(member.flags & SymbolFlags.Optional))
        .map((member) => member.name),
      additionalProperties: entries && inner(entries, "[]"),
    };
  }

  #passedObject(type: TS.Type, members: TS.Symbol[], path: string, inner: DerivePart): Schema {
    const isClass = Boolean(type.symbol?.flags & SymbolFlags.Class);
    const indexes = this.#checker.getIndexInfosOfType(type);
    const index = indexes.find(({ keyType }) => keyType.flags & TypeFlags.String) ?? indexes.at(0);
    const hasAnyKey = index && index.keyType.flags & TypeFlags.String;
    if (index && !hasAnyKey && indexes.length + members.length > 1) {
      throw new UnsupportedType(path, "it has several kinds of keys; use `string` for the index");
    }

    const entries = index && this.#present(index.type, (part) => inner(part, "[]"));
    if (!isClass && members.length === 0) {
      if (!index) throw new UndeclaredMembers(path);
      if (entries) {
        const propertyNames = hasAnyKey ? undefined : asName(inner(index.keyType, "[key]"));
        return { type: "object", propertyNames, additionalProperties: entries };
      }
    }

    const properties: [string, Schema][] = [];
    const required: string[] = [];
    for (const member of members) {
      const declared = this.#checker.getTypeOfSymbol(member);
      const schema = this.#present(declared, (part) => inner(part, `.${member.name}`));
      if (!schema) continue;
      properties.push([member.name, this.#described(schema, member)]);
      if (!(member.flags & SymbolFlags.Optional) && !this.canBeAbsent(declared)) {
        required.push(member.name);
      }
    }
    return {
      type: "object",
      class: isClass ? this.#register(type.symbol.valueDeclaration!, path) : undefined,
      properties: Object.fromEntries(properties),
      required,
      additionalProperties: entries,
    };
  }

  /** The members of a type without the methods, getters and setters of a class. */
  #dataMembers(
    type: TS.Type,
    path: string,
    isLeftOut: (member: TS.Symbol) => boolean = () => false,
  ): TS.Symbol[] {
    return type.getProperties().filter((member) => {
      const declaration = member.valueDeclaration;
      const isAutoAccessor = declaration && ts.isAutoAccessorPropertyDeclaration(declaration);
      const isInClass = declaration && ts.isClassLike(declaration.parent);
      if (
        isInClass &&
        !isAutoAccessor &&
        member.flags & (SymbolFlags.Method | SymbolFlags.Accessor)
      ) {
        return false;
      }
      if (isLeftOut(member)) return false;
      if (isAutoAccessor || member.name.startsWith("#") || member.name.startsWith("__@")) {
        const name = ts.getNameOfDeclaration(declaration)?.getText() ?? member.name;
        throw new UnsupportedType(
          path + name,
          "the SDK cannot reach it; make it an ordinary property, which can be `private`",
        );
      }
      return true;
    });
  }

  /** Returns the name of a class in the schema. */
  #register(declaration: TS.Declaration, path: string): string {
    if (
      !ts.isClassDeclaration(declaration) ||
      !declaration.name ||
      !ts.isSourceFile(declaration.parent)
    ) {
      throw new UnsupportedType(
        path,
        "its class must be declared with a name, at the top of a module",
      );
    }
    if (ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.Abstract) {
      throw new UnsupportedType(
        path,
        `${declaration.name.text} is abstract; declare the union of its subclasses instead`,
      );
    }
    if (!this.#classes.has(declaration)) {
      const variable = declaration.name.text;
      const name = unused(variable, (wanted) =>
        [...this.#classes.values()].some((other) => other.name === wanted),
      );
      this.#classes.set(declaration, { name, variable, file: declaration.parent.fileName });
    }
    return this.#classes.get(declaration)!.name;
  }

  #name(type: TS.Type): string {
    const wanted = (type.aliasSymbol ?? type.symbol)?.name.replace(/^__|\W/g, "") || "type";
    this.#names.set(
      type,
      unused(wanted, (name) => [...this.#names.values()].includes(name)),
    );
    return this.#names.get(type)!;
  }

  #reference(type: TS.Type): Schema {
    return { $ref: `#/$defs/${this.#names.get(type)}` };
  }
}

/**
 * Whether a type is declared by the language, the SDK or another package, and not by the source of
 * the project.
 */
function isFromPackage(type: TS.Type): boolean {
  const file = type.symbol?.declarations?.[0]?.getSourceFile();
  return file?.isDeclarationFile ?? false;
}

const isReference = (type: TS.Type): type is TS.TypeReference =>
  Boolean((type as TS.ObjectType).objectFlags & ts.ObjectFlags.Reference);

const isNever = (type: TS.Type) => Boolean(type.flags & TypeFlags.Never);

const isAbsence = (type: TS.Type) => Boolean(type.flags & TypeFlags.VoidLike) || isNever(type);

const isTemplate = (type: TS.Type): type is TS.TemplateLiteralType =>
  Boolean(type.flags & TypeFlags.TemplateLiteral);

/** The regular expression for a type such as `user-${number}`. */
function patternOf({ texts, types }: TS.TemplateLiteralType): string {
  const gaps = types.map(({ flags }) => {
    if (flags & TypeFlags.Number) return NUMERAL;
    return flags & TypeFlags.BigInt ? "-?[0-9]+" : String.raw`[\s\S]*`;
  });
  const literals = texts.map((text) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"));
  return `^${String.raw({ raw: literals }, ...gaps)}$`;
}

/** The schema of a key as the name of a member, which is always a string. */
const asName = (key: Schema): Schema =>
  key.type === "number" ? { type: "string", pattern: `^${NUMERAL}$` } : key;

/**
 * The symbol that names a type. One with type arguments, such as `Partial<Card>`, has none, unless
 * all of them are the defaults.
 */
function declaredName(
  checker: TS.TypeChecker,
  type: TS.Type,
  schema: Schema,
): TS.Symbol | undefined {
  const areDefaults = (parameters: readonly TS.Type[] = [], values: readonly TS.Type[] = []) =>
    parameters.every((parameter, index) => parameter.getDefault() === values[index]);

  if (type.aliasSymbol) {
    const parameters = checker.getDeclaredTypeOfSymbol(type.aliasSymbol).aliasTypeArguments;
    const isPlain = parameters
      ? areDefaults(parameters, type.aliasTypeArguments)
      : !type.aliasTypeArguments;
    return isPlain ? type.aliasSymbol : undefined;
  }
  const isNamed =
    type.symbol?.flags & (SymbolFlags.Class | SymbolFlags.Interface | SymbolFlags.Enum);
  const isGeneric =
    isReference(type) && !areDefaults(type.target.typeParameters, checker.getTypeArguments(type));
  return isNamed && !isGeneric && !schema.format ? type.symbol : undefined;
}

export const described = (schema: Schema, description: string | undefined): Schema =>
  description ? { ...schema, description } : schema;

/** The compiler has `boolean` in a union as its two values. */
function union(branches: Schema[]): Schema {
  const others = branches.filter((branch) => branch.type !== "boolean");
  return {
    anyOf: branches.length - others.length === 2 ? [...others, { type: "boolean" }] : branches,
  };
}

/**
 * `{ default }` for a member of a class whose initial value is a literal or an empty collection.
 * Objects that lack it get that.
 */
function literalDefault(declaration: TS.Declaration | undefined): Pick<Schema, "default"> {
  const initializer = initializerOf(declaration);
  if (!initializer) return {};
  const text = initializer.getText();
  if (/^new (Map|Set)(<.*>)?\(\)$/s.test(text)) return { default: [] };
  if (text === "undefined") return { default: null };
  if (ts.isStringLiteralLike(initializer)) return { default: initializer.text };
  try {
    return { default: JSON.parse(text.replace(/^(-?\d{1,15})n$/, "$1")) };
  } catch {
    return {};
  }
}

/** `{ default }` for a parameter whose default is a string, a number or a boolean. */
export function parameterDefault(parameter: TS.Declaration | undefined): Pick<Schema, "default"> {
  const literal = literalDefault(parameter);
  return typeof literal.default === "object" ? {} : literal;
}

export const initializerOf = (node?: TS.Node): TS.Expression | undefined =>
  node && ts.hasOnlyExpressionInitializer(node) ? node.initializer : undefined;

function unused(wanted: string, isUsed: (name: string) => boolean): string {
  let name = wanted;
  for (let number = 2; isUsed(name); number++) name = `${wanted}${number}`;
  return name;
}
