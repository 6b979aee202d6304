// Derives JSON Schemas from the types of TypeScript. The SDK stores and passes values by them
// (src/values.ts), and a deployment compares the schema of the state with that of the deployed
// class.
import type TS from "typescript6";

import type { StateSchema } from "../src/state.js";
import type { Definitions, Schema } from "../src/values.js";
import { ts } from "./compiler.js";
import { isComputed } from "./initial_values.js";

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

/**
 * Whether a doc comment before a member has a tag. It reads the text, because the compiler ignores
 * a comment that follows code in its line. Throws if another kind of comment begins with the tag:
 * its author would rely on a mark that the member lacks.
 */
export function hasTag(member: TS.Symbol, name: string): boolean {
  const before = (node: TS.Node) =>
    node
      .getSourceFile()
      .text.slice(node.pos, node.getStart())
      .match(/\/\*[^]*?\*\/|\/\/.*/g) ?? [];
  const comments = (member.declarations ?? []).flatMap(before);
  const words = (comment: string) =>
    comment
      .slice(2)
      .split(/[\s*,.]+/)
      .filter(Boolean);
  if (
    comments.some((comment) => comment.startsWith("/**") && words(comment).includes(`@${name}`))
  ) {
    return true;
  }
  if (comments.some((comment) => words(comment)[0] === `@${name}`)) {
    throw new Error(`${member.name}: @${name} counts only in a doc comment; write /** @${name} */`);
  }
  return false;
}

/** Derives schemas that share their `definitions`. It cannot be used again after it has thrown. */
export class Deriver {
  #checker: TS.TypeChecker;
  definitions: Definitions = {};
  /** The name of the definition of each type that has one. */
  #names = new Map<TS.Type, string>();
  /** The arrays and unions that are being derived. One that contains itself gets a definition. */
  #open = new Set<TS.Type>();
  #classes: Map<TS.Declaration, ValueClass>;

  /** It adds the classes of values to the map `classes`, by their declarations. */
  constructor(checker: TS.TypeChecker, classes: Map<TS.Declaration, ValueClass>) {
    this.#checker = checker;
    this.#classes = classes;
  }

  /** The schema of an argument or result. */
  value(type: TS.Type, path: string): Schema {
    return this.#derive(type, path, 0);
  }

  /**
   * The schema of the properties of a class. `onTransient` gets the name of each one that is left
   * out because of its type.
   */
  state(type: TS.Type, onTransient: (name: string) => void): StateSchema {
    const properties: [string, Schema][] = [];
    const computed: string[] = [];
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
        if (isComputed(this.#checker, type, property)) computed.push(name);
      }
    }
    return {
      type: "object",
      properties: Object.fromEntries(properties),
      computed,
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
    if (!this.#names.has(type) && !schema.properties) return schema;
    this.definitions[this.#names.get(type) ?? this.#name(type)] = schema;
    return this.#reference(type);
  }

  #composite(type: TS.Type, path: string, inner: DerivePart): Schema {
    const checker = this.#checker;
    if (type.isUnion()) return union(type.types.map((part) => inner(part)));
    const parts = isReference(type) ? checker.getTypeArguments(type) : [];
    if (checker.isArrayType(type)) return { type: "array", items: inner(parts[0], "[]") };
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
    const entries = type.getStringIndexType() ?? type.getNumberIndexType();
    // `{}` is the type of a value whose members are not declared
    if (!isClass && members.length === 0) {
      return entries ? { type: "object", additionalProperties: inner(entries, "[]") } : {};
    }
    const properties = members.map((member) => {
      const schema = inner(checker.getTypeOfSymbol(member), `.${member.name}`);
      return [member.name, { ...schema, ...literalDefault(member.valueDeclaration, isClass) }];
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
function literalDefault(
  declaration: TS.Declaration | undefined,
  isClass: boolean,
): Pick<Schema, "default"> {
  const initializer = isClass ? initializerOf(declaration) : undefined;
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

export const initializerOf = (node?: TS.Node): TS.Expression | undefined =>
  node && ts.hasOnlyExpressionInitializer(node) ? node.initializer : undefined;

function unused(wanted: string, isUsed: (name: string) => boolean): string {
  let name = wanted;
  for (let number = 2; isUsed(name); number++) name = `${wanted}${number}`;
  return name;
}
