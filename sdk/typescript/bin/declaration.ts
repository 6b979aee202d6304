// Reads the classes of a project from its source: their state, their methods, and the types of the
// methods that they call.
import { relative, resolve } from "node:path";

import type TS from "typescript6";

import {
  AMBIGUOUS,
  ANY_CLASS,
  type CalleeTypes,
  type Declared,
  type DeclaredClass,
  type DeclaredMethod,
  type HandlerOwner,
  type MethodMarks,
  type MethodTypes,
  type ParamType,
} from "../src/declaration.js";
import { kebab, letters } from "../src/names.js";
import type { StateSchema } from "../src/state.js";
import type { Schema } from "../src/values.js";
import { cacheCompiledCode, createProgram, place, ts } from "./compiler.js";
import { declaredErrors, descriptionOf, hasTag, resultDescription } from "./doc_comments.js";
import { exportsApplication, hasHandlerTypes, isStaticHandler } from "./handlers.js";
import {
  Deriver,
  described,
  initializerOf,
  parameterDefault,
  UndeclaredMembers,
  UnsupportedType,
  type ValueClass,
} from "./schema.js";
import { outcomeValue, sdkCalls, takesFlow, type SdkCall } from "./sdk_uses.js";
import { readSteps, type StepTypes } from "./steps.js";

export interface SourceDeclaration extends Declared {
  valueClasses: ValueClass[];
  stepTypes: StepTypes;
  /** Remarks for the user. */
  notes: string[];
}

const TYPES =
  "the types of JSON, undefined, bigint, Date, Uint8Array, Map, Set, and your own classes";
/**
 * The functions of the SDK whose first argument names a class, and whose type argument has its
 * methods.
 */
const CALLING = ["remote", "functions", "message", "call"];
const NO_STATE: StateSchema = { type: "object", properties: {}, $defs: {} };

/**
 * Reads the classes with these `names` from the module `source`. `worldFunctions` are the exports
 * of a hand-written world in camel case; without them, all public methods are declared.
 */
export function readDeclaration(
  source: string,
  names: string[],
  worldFunctions?: string[],
): SourceDeclaration {
  const program = createProgram(source);
  const file = program.getSourceFile(resolve(source));
  if (!file) throw new Error(`cannot read ${source}`);
  const files = program.getSourceFiles().filter((it) => !it.isDeclarationFile);
  const [mistake] = files.flatMap((it) => program.getSyntacticDiagnostics(it));
  if (mistake) {
    throw new Error(
      `${place(mistake.file, mistake.start)}: ${ts.flattenDiagnosticMessageText(mistake.messageText, "\n")}`,
    );
  }

  const reader = new Reader(program.getTypeChecker(), files);
  const hasApplication = exportsApplication(program.getTypeChecker(), file);
  const { found, absent } = reader.findClasses(file, names);
  // The default export serves the one name that is no class, or else all classes without a handler.
  if (absent.length > (hasApplication ? 1 : 0)) {
    throw new Error(
      `${relative(".", file.fileName)} exports no class ${absent.join(" or ")}\nhint: export each class that oprc.toml names`,
    );
  }
  const sharedHandler = hasApplication && absent.length === 0 ? "application" : undefined;

  // The states come first, so that a change of a method cannot change the name under which a class
  // of values is stored.
  const states = found.map(({ name, type }) => reader.state(name, type));
  const declared = found.map(
    ({ name, exportName, type, statics }, index): [string, DeclaredClass] => {
      const methods = reader.methods(name, type, statics, worldFunctions);
      const handler = reader.handler(name, type, statics) ?? sharedHandler;
      if (!handler && Object.keys(methods).length === 0) {
        throw new Error(`the class ${name} has no public methods`);
      }
      const doc = reader.doc(type.symbol);
      return [name, { exportName, doc, state: states[index], methods, handler }];
    },
  );
  for (const name of absent) {
    declared.push([name, { state: NO_STATE, methods: {}, handler: "application" }]);
  }

  const classes = Object.fromEntries(declared);
  const callees = reader.callees((name) => Object.hasOwn(classes, name));
  const stepTypes = reader.stepTypes();
  cacheCompiledCode();
  return {
    classes,
    callees,
    stepTypes,
    valueClasses: [...reader.valueClasses.values()],
    notes: reader.notes,
  };
}

class Reader {
  #checker: TS.TypeChecker;
  #calls: SdkCall[];
  valueClasses = new Map<TS.Declaration, ValueClass>();
  notes: string[] = [];

  constructor(checker: TS.TypeChecker, files: TS.SourceFile[]) {
    this.#checker = checker;
    this.#calls = sdkCalls(checker, files);
  }

  /**
   * A name stands for the export with this name. One name can instead stand for the default export,
   * or for the only class. Returns the classes that are `found`, and the names that are `absent`.
   */
  findClasses(file: TS.SourceFile, names: string[]) {
    const checker = this.#checker;
    const module = checker.getSymbolAtLocation(file);
    const exported = (module ? checker.getExportsOfModule(module) : []).flatMap((symbol) => {
      const statics = checker.getTypeOfSymbol(symbol);
      const [constructor] = statics.getConstructSignatures();
      return constructor
        ? [{ exportName: symbol.name, type: constructor.getReturnType(), statics }]
        : [];
    });
    const byDefault = exported.find((it) => it.exportName === "default");
    const defaultClass = byDefault?.type.symbol?.valueDeclaration as
      TS.ClassLikeDeclaration | undefined;
    const defaultName = defaultClass?.name?.text ?? "Main";
    const named = (name: string) =>
      exported.find((it) => it.exportName === name) ??
      exported.find(
        (it) => letters(it === byDefault ? defaultName : it.exportName) === letters(name),
      );
    const single =
      names.length > 1
        ? undefined
        : (byDefault ?? (exported.length === 1 ? exported[0] : undefined));
    checkClashes("the classes", names);
    const wanted = names.length > 0 ? names : [defaultName];
    const found = wanted.flatMap((name) => {
      const match = named(name) ?? single;
      return match ? [{ name, ...match }] : [];
    });
    return { found, absent: wanted.filter((name) => !found.some((it) => it.name === name)) };
  }

  /** Says which `fetch` of a class is its HTTP handler, if it has one. */
  handler(className: string, type: TS.Type, statics: TS.Type): HandlerOwner | undefined {
    const member = statics.getProperty("fetch");
    const isStatic =
      member && isPublic(member) && !this.#isTask(member) && isStaticHandler(this.#checker, member);
    const isOfInstance = type.getProperties().some((it) => this.#isHandler(it));
    if (isStatic && isOfInstance) {
      throw new Error(`${className} has two HTTP handlers; remove the fetch that is not static`);
    }
    if (isStatic) return "class";
    return isOfInstance ? "instance" : undefined;
  }

  state(className: string, type: TS.Type): StateSchema {
    const onTransient = (name: string) =>
      this.notes.push(
        `${className}.${name} is not stored, so each call begins with its initial value; /** @transient */ confirms that`,
      );
    try {
      return new Deriver(this.#checker, this.valueClasses).state(type, onTransient);
    } catch (error) {
      if (!(error instanceof UnsupportedType)) throw error;
      const hint = `hint: a property can have ${TYPES}. Keep anything else in a #private property, which lasts for one call`;
      throw new Error(
        `the property ${error.path} of ${className} cannot be stored: ${error.message}\n${hint}`,
        { cause: error },
      );
    }
  }

  methods(
    className: string,
    type: TS.Type,
    statics: TS.Type,
    worldFunctions?: string[],
  ): DeclaredClass["methods"] {
    // Other static methods are helpers, whose types need not be ones that can be passed.
    const tasks = statics.getProperties().filter((it) => this.#isTask(it));
    const marks = (member: TS.Symbol): MethodMarks => ({
      doc: this.doc(member),
      readonly: hasTag(member, "readonly"),
      atomic: hasTag(member, "atomic"),
      task: tasks.includes(member),
      workflow: takesFlow(this.#checker, this.#firstSignature(member)),
    });
    if (worldFunctions) {
      const method = (name: string): [string, DeclaredMethod] => {
        const member = type.getProperty(name) ?? tasks.find((task) => task.name === name);
        if (!member || !this.#isCallable(member)) {
          throw new Error(`the world exports ${name}, but the class has no such method`);
        }
        if (this.#replyValue(member)) {
          throw new Error(
            `${name} takes an Outcome; with wit/world.wit, it takes the record that is declared there`,
          );
        }
        return [name, marks(member)];
      };
      return Object.fromEntries(worldFunctions.map(method));
    }
    for (const task of tasks) this.#checkReplies(className, type, task);
    const members = [...this.#publicMethods(type), ...tasks];
    checkClashes(
      `in ${className}, the methods`,
      members.map((member) => member.name),
    );
    const method = (member: TS.Symbol): [string, DeclaredMethod] => {
      const node = member.declarations?.[0];
      const location = node ? ` (${place(node.getSourceFile(), node.getStart())})` : "";
      const where = `${className}.${member.name}${location}`;
      try {
        const types = this.#signature(member);
        checkClashes(
          `in ${where}, the parameters`,
          types.params.map(({ name }) => name),
        );
        return [member.name, { ...marks(member), types }];
      } catch (error) {
        if (!(error instanceof UnsupportedType)) throw error;
        const remedy = hasHandlerTypes(this.#checker, member)
          ? "only the method `fetch` serves HTTP"
          : `a call can pass ${TYPES}`;
        const hint = `hint: ${remedy}. If only the class itself uses the method, make it private`;
        throw new Error(`${where}: ${error.path} cannot be passed: ${error.message}\n${hint}`, {
          cause: error,
        });
      }
    };
    return Object.fromEntries(members.map(method));
  }

  /** Finds calls such as `remote<Stock>("Stock", id)`, for the classes that are not `isOwn`. */
  callees(isOwn: (name: string) => boolean): Declared["callees"] {
    const callees: Declared["callees"] = Object.create(null);
    for (const { args, typeArgument } of this.#calls.filter(({ name }) => CALLING.includes(name))) {
      if (!typeArgument || args.length === 0) continue;
      const nameType = this.#checker.getTypeAtLocation(args[0]);
      const name = nameType.isStringLiteral() ? nameType.value : ANY_CLASS;
      if (!isOwn(name)) {
        this.#addCallee(
          (callees[name] ??= Object.create(null)),
          this.#checker.getTypeFromTypeNode(typeArgument),
        );
      }
    }
    return callees;
  }

  stepTypes(): StepTypes {
    return readSteps(this.#checker, this.#calls);
  }

  doc(symbol?: TS.Symbol): string | undefined {
    return descriptionOf(this.#checker, symbol);
  }

  /** The calls of `task` and `flow.task` that name a static method. */
  #starts(member: TS.Symbol): SdkCall[] {
    const { symbol } = this.#checker.getTypeOfSymbol(member);
    return this.#calls.filter(
      ({ name, args }) =>
        name === "task" && args[0] && this.#checker.getTypeAtLocation(args[0]).symbol === symbol,
    );
  }

  /**
   * The compiler cannot check `reply`, because the type of a static method does not lead to its
   * class.
   */
  #checkReplies(className: string, type: TS.Type, task: TS.Symbol): void {
    const checker = this.#checker;
    const result = checker.getAwaitedType(this.#firstSignature(task).getReturnType())!;
    for (const { isStep, args, node } of this.#starts(task)) {
      const reply = optionOf(args[1], "reply");
      // An inherited task may be started by another class.
      if (
        isStep ||
        !reply ||
        !ts.isStringLiteralLike(reply) ||
        task.valueDeclaration?.parent !== type.symbol.valueDeclaration
      ) {
        continue;
      }
      const method = this.#publicMethods(type).find(({ name }) => name === reply.text);
      const value = method && this.#replyValue(method);
      if (value && checker.isTypeAssignableTo(result, value)) continue;
      const wanted = `${reply.text}(outcome: Outcome<${checker.typeToString(result)}>)`;
      throw new Error(
        `${place(node.getSourceFile(), node.getStart())}: ${className} needs the public method ${wanted} for this reply`,
      );
    }
  }

  /** `T` if a method takes an `Outcome<T>`. */
  #replyValue(member: TS.Symbol): TS.Type | undefined {
    return outcomeValue(this.#checker, this.#firstSignature(member).parameters[0]);
  }

  #firstSignature(member: TS.Symbol): TS.Signature {
    return this.#checker.getTypeOfSymbol(member).getCallSignatures()[0];
  }

  #addCallee(known: Record<string, CalleeTypes>, type: TS.Type): void {
    for (const member of this.#publicMethods(type)) {
      try {
        const types = this.#signature(member);
        known[member.name] = member.name in known ? reconciled(known[member.name], types) : types;
      } catch (error) {
        if (error instanceof UndeclaredMembers) {
          const where = `the called method ${member.name}`;
          throw new Error(`${where}: ${error.path} cannot be passed: ${error.message}`, {
            cause: error,
          });
        }
        // A class with a hand-written world can have public methods that it does not export.
        if (!(error instanceof UnsupportedType)) throw error;
      }
    }
  }

  #isCallable(member: TS.Symbol): boolean {
    return (
      !(member.flags & ts.SymbolFlags.Accessor) &&
      this.#checker.getTypeOfSymbol(member).getCallSignatures().length > 0
    );
  }

  #isTask(member: TS.Symbol): boolean {
    return this.#isCallable(member) && (hasTag(member, "task") || this.#starts(member).length > 0);
  }

  #isHandler(member: TS.Symbol): boolean {
    return member.name === "fetch" && isPublic(member) && hasHandlerTypes(this.#checker, member);
  }

  #publicMethods(type: TS.Type): TS.Symbol[] {
    return type
      .getProperties()
      .filter((it) => isPublic(it) && this.#isCallable(it) && !this.#isHandler(it));
  }

  #signature(member: TS.Symbol): MethodTypes {
    const checker = this.#checker;
    const overloads = checker.getTypeOfSymbol(member).getCallSignatures();
    const implementation = overloads.length > 1 && member.declarations?.find(hasBody);
    if (overloads.length > 1 && !implementation) {
      throw new UnsupportedType("its arguments", "it has several signatures");
    }
    const signature = implementation
      ? checker.getSignatureFromDeclaration(implementation)!
      : overloads[0];

    const deriver = new Deriver(checker, this.valueClasses, "passed");
    const passed = signature.parameters.slice(takesFlow(checker, signature) ? 1 : 0);
    const params = passed.map((param, index) => this.#parameter(deriver, param, index));

    const returned = checker.getAwaitedType(signature.getReturnType()) ?? signature.getReturnType();
    const isVoid = returned.flags & (ts.TypeFlags.VoidLike | ts.TypeFlags.Never);
    const result = isVoid
      ? undefined
      : described(deriver.value(returned, "the result"), resultDescription(member));
    return { params, result, error: this.#error(deriver, member), $defs: deriver.definitions };
  }

  #parameter(deriver: Deriver, param: TS.Symbol, index: number): ParamType {
    // The compiler calls a destructured parameter `__0`.
    const name = /^[_$]+\d*$/.test(param.name) ? `arg${index + 1}` : param.name;
    const path = `the parameter ${name}`;
    const replied = outcomeValue(this.#checker, param);
    if (replied) return { name, schema: {}, outcome: deriver.value(replied, path) };

    const node = param.valueDeclaration as TS.ParameterDeclaration | undefined;
    const type = this.#checker.getTypeOfSymbol(param);
    const schema = { ...deriver.argument(type, path), ...parameterDefault(node) };
    const isRest = Boolean(node?.dotDotDotToken);
    const isMarked = isRest ? !schema.minItems : Boolean(node?.questionToken ?? node?.initializer);
    return {
      name,
      schema: described(schema, this.doc(param)),
      isRest,
      isOptional: isMarked || deriver.canBeAbsent(type),
    };
  }

  #error(deriver: Deriver, member: TS.Symbol): Schema | undefined {
    const errors = declaredErrors(this.#checker, member);
    if (errors.length === 0) return undefined;
    const payloads = new Set(errors.map(({ payload }) => payload));
    const descriptions = new Set(errors.flatMap(({ description }) => description ?? []));
    return described(deriver.anyOf([...payloads], "the error"), [...descriptions].join("\n"));
  }
}

/**
 * The types of a method that is called with two. If they differ but are both plain JSON, the
 * signature in WIT is enough: `null`.
 */
function reconciled(known: CalleeTypes, types: MethodTypes): CalleeTypes {
  const withoutLabels = (key: string, value: unknown) =>
    typeof value !== "object" && ["name", "description", "default"].includes(key)
      ? undefined
      : value;
  const texts = [known, types].map((it) => JSON.stringify(it, withoutLabels));
  if (texts[0] === texts[1]) return known;
  return known === AMBIGUOUS || /"format":"(?!undefined)|"class":"|"isRest":true/.test(texts.join())
    ? AMBIGUOUS
    : null;
}

/** The value of an option, if the options are written as an object literal. */
function optionOf(options: TS.Expression | undefined, wanted: string): TS.Expression | undefined {
  if (!options || !ts.isObjectLiteralExpression(options)) return undefined;
  return initializerOf(
    options.properties.find(({ name }) => name && "text" in name && name.text === wanted),
  );
}

function isPublic({ name, declarations }: TS.Symbol): boolean {
  const isHidden = (node: TS.Declaration) =>
    ts.getCombinedModifierFlags(node) & ts.ModifierFlags.NonPublicAccessibilityModifier;
  // `__@` begins the name of a member whose key is a symbol
  return !/^(#|__@)/.test(name) && !declarations?.some(isHidden);
}

const hasBody = (node: TS.Declaration): node is TS.FunctionLikeDeclaration =>
  "body" in node && node.body !== undefined;

function checkClashes(subject: string, names: string[]): void {
  const seen = new Map<string, string>();
  for (const name of names) {
    const other = seen.get(letters(name));
    if (other !== undefined) {
      throw new Error(
        `${subject} ${other} and ${name} are both ${kebab(name)} to callers; rename one of them`,
      );
    }
    seen.set(letters(name), name);
  }
}
