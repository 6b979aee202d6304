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
  externalKey,
  type HandlerOwner,
  type MethodMarks,
  type PublicMark,
} from "../src/declaration.js";
import { kebab, letters } from "../src/names.js";
import { isUnnamed, type MethodTypes, type ParamType } from "../src/passed.js";
import type { StateSchema } from "../src/state.js";
import type { Schema } from "../src/values.js";
import { checkAtomicCalls } from "./atomic_calls.js";
import {
  AUTHORIZE,
  checkRuleForVisitors,
  hasAuthorize,
  rejectUserAsInitialValue,
} from "./authorize.js";
import { CALLING, checkClassNames, type NamedClass } from "./class_names.js";
import { cacheCompiledCode, createProgram, place, ts } from "./compiler.js";
import { declaredErrors, descriptionOf, hasTag, resultDescription } from "./doc_comments.js";
import { exportsApplication, hasHandlerTypes, isStaticHandler } from "./handlers.js";
import { checkHelpers } from "./helpers.js";
import { checkTags, checkTagsOfFunctions } from "./ignored_tags.js";
import { isVisible, lineageOf, memberError, signatureOf } from "./members.js";
import { checkModuleVariables } from "./module_variables.js";
import { privateTargets } from "./private_targets.js";
import { calledByManifest, type ManifestClass } from "./project.js";
import { publicMark } from "./public_marks.js";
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
  /** The exported classes that are neither in the manifest, nor used as values or as bases. */
  unlisted: string[];
}

/** A class that the source exports: the `type` of its instances, and its `statics`. */
interface ExportedClass {
  exportName: string;
  type: TS.Type;
  statics: TS.Type;
}

const TYPES =
  "the types of JSON, undefined, bigint, Date, Uint8Array, Map, Set, and your own classes";
const NO_STATE: StateSchema = { type: "object", properties: {}, $defs: {} };

/** Reads the classes with these `names` from the module `source`. */
export function readDeclaration(
  source: string,
  names: string[],
  manifest: ManifestClass[] = [],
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

  const reader = new Reader(program.getTypeChecker(), files, manifest);
  const hasApplication = exportsApplication(program.getTypeChecker(), file);
  const { found, absent, others } = reader.findClasses(file, names);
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
  const calls = reader.otherClasses(found);
  const declared = found.map(
    ({ name, exportName, type, statics }, index): [string, DeclaredClass] => {
      const authorize = reader.hasAuthorize(type, statics);
      const methods = reader.methods(name, type, statics);
      const handler = reader.handler(name, type, statics) ?? sharedHandler;
      if (!handler && !authorize && Object.keys(methods).length === 0) {
        throw new Error(
          `the class ${name} has no public methods; add a method that is not \`private\`, such as one that sets its fields`,
        );
      }
      const doc = reader.doc(type.symbol);
      return [name, { exportName, doc, state: states[index], methods, handler, authorize, calls }];
    },
  );
  for (const name of absent) {
    declared.push([name, { state: NO_STATE, methods: {}, handler: "application" }]);
  }

  checkTagsOfFunctions(files.filter((it) => !program.isSourceFileFromExternalLibrary(it)));
  // A reused instance keeps its variables, so a class that asks for reuse can have a cache there.
  const isReused = manifest.some(
    ({ name, instances }) => instances === "reused" && (!name || names.includes(name)),
  );
  if (!isReused) {
    checkModuleVariables(
      program,
      found.map(({ type }) => type),
    );
  }

  const classes = Object.fromEntries(declared);
  const callees = reader.callees(classes);
  const stepTypes = reader.stepTypes();
  cacheCompiledCode();
  return {
    classes,
    callees,
    stepTypes,
    valueClasses: [...reader.valueClasses.values()],
    notes: reader.notes,
    unlisted: names.length > 0 ? reader.unlisted(found, others) : [],
  };
}

class Reader {
  #checker: TS.TypeChecker;
  #files: TS.SourceFile[];
  #manifest: ManifestClass[];
  #calls: SdkCall[];
  valueClasses = new Map<TS.Declaration, ValueClass>();
  notes: string[] = [];

  constructor(checker: TS.TypeChecker, files: TS.SourceFile[], manifest: ManifestClass[]) {
    this.#checker = checker;
    this.#files = files;
    this.#manifest = manifest;
    this.#calls = sdkCalls(checker, files);
  }

  /**
   * A name stands for the export with this name. One name can instead stand for the default export,
   * or for the only class. Returns the classes that are `found`, the names that are `absent`, and
   * the `others` that the file exports.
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
    return {
      found,
      absent: wanted.filter((name) => !found.some((it) => it.name === name)),
      others: exported.filter(({ type }) => !found.some((it) => it.type === type)),
    };
  }

  /** The names of the classes that the source calls, apart from its `own`. */
  otherClasses(own: NamedClass[]): string[] | undefined {
    const names = checkClassNames(this.#checker, this.#calls, own);
    return names.length > 0 ? names : undefined;
  }

  /** The names of those `others` that look like classes of oprc. All types must have been read. */
  unlisted(found: ExportedClass[], others: ExportedClass[]): string[] {
    const listed = this.#manifest.flatMap(({ name }) => name ?? []);
    const bases = [...found, ...others].flatMap(({ type }) => lineageOf(type).slice(1));
    const hasOtherUse = (type: TS.Type) =>
      bases.includes(type.symbol) ||
      type.symbol?.declarations?.some((node) => this.valueClasses.has(node)) ||
      lineageOf(type).some((symbol) => symbol?.name === "Error");
    return others
      .filter(({ exportName, type }) => !isListed(listed, exportName) && !hasOtherUse(type))
      .map(({ exportName }) => exportName);
  }

  hasAuthorize(type: TS.Type, statics: TS.Type): boolean {
    const helpers = statics.getProperties().filter((it) => !this.#isTask(it));
    return hasAuthorize(this.#checker, type, helpers);
  }

  /** Says which `fetch` of a class is its HTTP handler, if it has one. */
  handler(className: string, type: TS.Type, statics: TS.Type): HandlerOwner | undefined {
    const member = statics.getProperty("fetch");
    const isStatic =
      member &&
      isVisible(member) &&
      !this.#isTask(member) &&
      isStaticHandler(this.#checker, member);
    const isOfInstance = type.getProperties().some((it) => this.#isHandler(it));
    if (isStatic && isOfInstance) {
      throw new Error(`${className} has two HTTP handlers; remove the fetch that is not static`);
    }
    if (isStatic) return "class";
    return isOfInstance ? "instance" : undefined;
  }

  state(className: string, type: TS.Type): StateSchema {
    rejectUserAsInitialValue(this.#checker, type);
    const onTransient = (name: string) =>
      this.notes.push(
        `${className}.${name} is not stored, so each call begins with its initial value; /** @transient */ confirms that`,
      );
    try {
      const schema = new Deriver(this.#checker, this.valueClasses).state(type, onTransient);
      return checkHelpers(this.#checker, type) ? { ...schema, mayHaveHelpers: true } : schema;
    } catch (error) {
      if (!(error instanceof UnsupportedType)) throw error;
      const hint = `hint: a property can have ${TYPES}. Keep anything else in a #private property with /** @transient */, which lasts for one call`;
      throw new Error(
        `the property ${error.path} of ${className} cannot be stored: ${error.message}\n${hint}`,
        { cause: error },
      );
    }
  }

  methods(className: string, type: TS.Type, statics: TS.Type): DeclaredClass["methods"] {
    // Static methods other than tasks and marked functions are helpers, which can have any types.
    const tasks = statics.getProperties().filter((it) => this.#isTask(it));
    const replies = this.#replyMethods(type);
    const opened = this.#publicMarks(className, type, statics, replies);
    const isFunction = (it: TS.Symbol) =>
      opened.has(it) || (hasTag(it, "function") && this.#isCallable(it) && !tasks.includes(it));
    const functions = statics.getProperties().filter(isFunction);
    const marks = (member: TS.Symbol): MethodMarks => ({
      doc: this.doc(member),
      readonly: hasTag(member, "readonly"),
      atomic: hasTag(member, "atomic"),
      task: tasks.includes(member),
      workflow: takesFlow(this.#checker, this.#firstSignature(member)),
      ...(functions.includes(member) && { isFunction: true }),
      ...opened.get(member),
      ...(replies.includes(member) && { reply: true }),
      ...(!isVisible(member) && !tasks.includes(member) && { private: true }),
    });
    for (const task of tasks) this.#checkReplies(className, type, task);
    const members = [...this.#exportedMethods(className, type), ...tasks, ...functions];
    checkClashes(
      `in ${className}, the methods`,
      members.map((member) => member.name),
    );
    checkTags(this.#checker, type, statics, members);
    const listed = this.#manifest.find(({ name = className }) => name === className)?.atomic;
    checkAtomicCalls(
      this.#checker,
      type,
      members.filter((it) => !tasks.includes(it) && !functions.includes(it)),
      (it) => hasTag(it, "atomic") || (members.includes(it) && isListed(listed ?? [], it.name)),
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
        const hint = isVisible(member)
          ? `hint: ${remedy}. If only the class itself uses the method, make it private`
          : `hint: ${remedy}`;
        throw new Error(`${where}: ${error.path} cannot be passed: ${error.message}\n${hint}`, {
          cause: error,
        });
      }
    };
    return Object.fromEntries(members.map(method));
  }

  /**
   * Finds calls such as `remote<Stock>("Stock", id)`, for other classes than the project's own
   * `classes`, and those of `external`.
   */
  callees(classes: Declared["classes"]): Declared["callees"] {
    const callees: Declared["callees"] = Object.create(null);
    for (const { args, typeArgument } of this.#calls.filter(({ name }) => CALLING.includes(name))) {
      if (!typeArgument || args.length === 0) continue;
      const nameType = this.#checker.getTypeAtLocation(args[0]);
      const name = nameType.isStringLiteral() ? nameType.value : ANY_CLASS;
      const type = this.#checker.getTypeFromTypeNode(typeArgument);
      for (const [own, declared] of Object.entries(classes)) {
        if (name === own || name === ANY_CLASS) this.#checkOrder(type, own, declared);
      }
      if (!Object.hasOwn(classes, name)) {
        this.#addCallee((callees[name] ??= Object.create(null)), type);
      }
    }

    for (const { args, node } of this.#calls.filter(({ name }) => name === "external")) {
      const nameType = args[0] && this.#checker.getTypeAtLocation(args[0]);
      const key = externalKey(nameType?.isStringLiteral() ? nameType.value : undefined);
      for (const declared of node.typeArguments ?? []) {
        callees[key] ??= Object.create(null);
        this.#addCallee(callees[key], this.#checker.getTypeFromTypeNode(declared));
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

  /** The visible methods of a class, and those private ones that the platform has to call. */
  #exportedMethods(className: string, type: TS.Type): TS.Symbol[] {
    const called = Object.values(calledByManifest(this.#manifest, className)).flat();
    const visible = this.#visibleMethods(type);
    // A name in the manifest fits both `join` and its helper `_join`.
    const visibleNames = visible.map(({ name }) => name);
    const named = called.filter((name) => !isListed(visibleNames, name));
    const sentTo = privateTargets(this.#checker, this.#files, type);
    const isCalled = (member: TS.Symbol) =>
      sentTo.has(member) ||
      isListed(named, member.name) ||
      (this.#replyValue(member) && this.#firstSignature(member).parameters.length === 1);

    const hidden = type
      .getProperties()
      .filter((it) => !isVisible(it) && !it.name.startsWith("#") && this.#isCallable(it));
    return [...visible, ...hidden.filter(isCalled)].filter(({ name }) => name !== AUTHORIZE);
  }

  #replyMethods(type: TS.Type): TS.Symbol[] {
    return type.getProperties().filter((it) => this.#isCallable(it) && this.#replyValue(it));
  }

  /** The members with `@public`. Throws if one of them cannot be public. */
  #publicMarks(className: string, type: TS.Type, statics: TS.Type, replies: TS.Symbol[]) {
    if (type.symbol && publicMark(type.symbol, true)) {
      throw memberError(
        type.symbol,
        "a class cannot be @public",
        "mark each of its methods that end users may call",
      );
    }

    const marks = new Map<TS.Symbol, PublicMark>();
    for (const member of [...type.getProperties(), ...statics.getProperties()]) {
      const isStatic = statics.getProperties().includes(member);
      const mark = publicMark(member, isStatic);
      if (!mark) continue;

      const obstacle = replies.includes(member)
        ? "it gets replies, which a user could then forge; remove the tag"
        : this.#whyNotPublic(className, member, isStatic);
      if (obstacle) {
        throw memberError(member, `${className}.${member.name} cannot be @public`, obstacle);
      }
      if (mark.visitors && !isStatic) checkRuleForVisitors(this.#checker, type, member);
      marks.set(member, mark);
    }
    return marks;
  }

  /** The reason and the remedy, if clients must not or cannot call a member. */
  #whyNotPublic(className: string, member: TS.Symbol, isStatic: boolean): string | undefined {
    const { name } = member;
    const { hooks, triggered } = calledByManifest(this.#manifest, className);
    if (!this.#isCallable(member)) {
      return "it is no method; return its value from a method with @public @readonly";
    }
    if (!isVisible(member)) return "it is private or protected; remove either that or the tag";
    if (name === AUTHORIZE || (isStatic && name === "upgradeState")) {
      return "only the platform calls it; remove the tag";
    }
    if (isListed(hooks, name)) {
      return "it is a hook of [class.socket], whose users `authorize` admits; remove the tag";
    }
    if (isListed(triggered, name)) {
      return "a trigger calls it, whose change a user could then forge; remove the tag";
    }
    if (name === "fetch" && (isStatic ? isStaticHandler : hasHandlerTypes)(this.#checker, member)) {
      return "it is an HTTP handler; list its open paths as `public` in [class.http] of oprc.toml";
    }
    if (isStatic && this.#isTask(member)) return "it is a task; mark the method that starts it";
    if (isStatic && takesFlow(this.#checker, this.#firstSignature(member))) {
      return "a workflow needs an object; remove `static`";
    }
    return undefined;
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
      const method = type.getProperty(reply.text);
      const value = method && this.#isCallable(method) && this.#replyValue(method);
      if (value && checker.isTypeAssignableTo(result, value)) continue;
      const wanted = `${reply.text}(outcome: Outcome<${checker.typeToString(result)}>)`;
      throw new Error(
        `${place(node.getSourceFile(), node.getStart())}: ${className} needs the method ${wanted} for this reply`,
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

  /**
   * A call of the project's own class takes the names of its arguments from that class. So another
   * declaration of a method must not list the same names in another order.
   */
  #checkOrder(type: TS.Type, className: string, { methods }: DeclaredClass): void {
    for (const member of this.#visibleMethods(type)) {
      if (!Object.hasOwn(methods, member.name)) continue;
      const names = methods[member.name].types.params.map(({ name }) => name);
      const signature = this.#firstSignature(member);
      const given = signature.parameters.slice(takesFlow(this.#checker, signature) ? 1 : 0);
      const isOverloaded = this.#checker.getTypeOfSymbol(member).getCallSignatures().length > 1;
      const isMoved = ({ name }: TS.Symbol, index: number) =>
        ![-1, index].includes(names.findIndex((own) => letters(own) === letters(name)));
      if (!isOverloaded && given.some(isMoved)) {
        const typeName = this.#checker.typeToString(type);
        throw new Error(
          `${typeName} lists the parameters of ${member.name} in another order than the class ${className} of this project; write ${member.name}(${names.join(", ")})`,
        );
      }
    }
  }

  #addCallee(known: Record<string, CalleeTypes>, type: TS.Type): void {
    for (const member of this.#visibleMethods(type)) {
      try {
        const types = this.#signature(member);
        known[member.name] = reconciled(known[member.name] ?? [], types);
      } catch (error) {
        if (error instanceof UndeclaredMembers) {
          const where = `the called method ${member.name}`;
          throw new Error(`${where}: ${error.path} cannot be passed: ${error.message}`, {
            cause: error,
          });
        }
        // The type can have further methods, which the source does not call.
        if (!(error instanceof UnsupportedType)) throw error;
      }
    }
  }

  #isCallable(member: TS.Symbol): boolean {
    return signatureOf(this.#checker, member) !== undefined;
  }

  #isTask(member: TS.Symbol): boolean {
    return this.#isCallable(member) && (hasTag(member, "task") || this.#starts(member).length > 0);
  }

  #isHandler(member: TS.Symbol): boolean {
    return member.name === "fetch" && isVisible(member) && hasHandlerTypes(this.#checker, member);
  }

  #visibleMethods(type: TS.Type): TS.Symbol[] {
    return type
      .getProperties()
      .filter((it) => isVisible(it) && this.#isCallable(it) && !this.#isHandler(it));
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
 * Adds `types` to those with which a method is called. A call does not know its source line,
 * so different ones can be told apart only by its values, and only if all are plain JSON. Values
 * do not tell which name a parameter has.
 */
function reconciled(known: CalleeTypes, types: MethodTypes): CalleeTypes {
  if (known === AMBIGUOUS || known.some((it) => haveOtherNames(it, types))) return AMBIGUOUS;
  const withoutLabels = (key: string, value: unknown) =>
    typeof value !== "object" && ["name", "description", "default"].includes(key)
      ? undefined
      : value;
  const [added, ...texts] = [types, ...known].map((it) => JSON.stringify(it, withoutLabels));
  if (texts.includes(added)) return known;
  const isPlain = !/"format":"(?!undefined)|"class":"|"isRest":true/.test(added + texts.join());
  return isPlain || known.length === 0 ? [...known, types] : AMBIGUOUS;
}

/** Whether two declarations of a method give different names to the parameter at a position. */
const haveOtherNames = (one: MethodTypes, other: MethodTypes) =>
  one.params.some((param, index) => {
    const rival = other.params[index];
    const areNamed = rival && !isUnnamed(param, index) && !isUnnamed(rival, index);
    return areNamed && letters(param.name) !== letters(rival.name);
  });

/** The value of an option, if the options are written as an object literal. */
function optionOf(options: TS.Expression | undefined, wanted: string): TS.Expression | undefined {
  if (!options || !ts.isObjectLiteralExpression(options)) return undefined;
  return initializerOf(
    options.properties.find(({ name }) => name && "text" in name && name.text === wanted),
  );
}

/** Compares names as the server does. */
const isListed = (names: string[], name: string) =>
  names.some((it) => letters(it) === letters(name));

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
