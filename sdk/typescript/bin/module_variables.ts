// Finds the variables of modules, and the static properties, that the project changes in a call.
// Each call starts from the memory that the build has left, so such a change would be lost.
//
// The check begins at each change, and follows the changed value back through constants, loops,
// parameters and `this`. It does not read packages, and leaves the objects of packages alone.
import type TS from "typescript6";

import { callOf, CallSites, iteratedBy, ownerOf } from "./call_sites.js";
import { errorAt, ts } from "./compiler.js";
import { hasTag } from "./doc_comments.js";
import { lineageOf } from "./members.js";
import { sdkName } from "./sdk_uses.js";
import {
  changedBy,
  declarationOf,
  descendants,
  functionOf,
  isStatic,
  unwrapped,
} from "./syntax.js";

/** The methods of collections whose results contain the elements themselves. */
const LOOKUPS = ["at", "entries", "filter", "find", "findLast", "get", "slice", "values"];
/** Programs call these for their results, so nothing relies on the new order in a later call. */
const REORDERING = ["reverse", "sort"];

/** The state of one search for the variable behind a value. */
interface Search {
  seen: Set<TS.Node>;
  /** False within the result of a call, where the arguments of other calls do not count. */
  followsArguments: boolean;
}

/** Throws for the first such change. `classes` are the deployed classes. */
export function checkModuleVariables(program: TS.Program, classes: TS.Type[]): void {
  const files = program
    .getSourceFiles()
    .filter((file) => !file.isDeclarationFile && !program.isSourceFileFromExternalLibrary(file));
  const finder = new Finder(program, files, classes);
  for (const node of files.flatMap((file) => descendants(file))) {
    const name = finder.variableChangedBy(node);
    if (!name) continue;
    throw errorAt(
      node,
      `this changes ${name}, which is not stored: each call begins with its initial value`,
      "keep the value in a property of an object. If it only has to last for one call, as a " +
        `cache does, write /** @transient */ before the declaration of ${name}`,
    );
  }
}

class Finder {
  #program: TS.Program;
  #checker: TS.TypeChecker;
  #files: Set<TS.SourceFile>;
  #sites: CallSites;

  constructor(program: TS.Program, files: TS.SourceFile[], classes: TS.Type[]) {
    this.#program = program;
    this.#checker = program.getTypeChecker();
    this.#files = new Set(files);
    const deployed = classes.flatMap(lineageOf).flatMap((it) => it?.declarations ?? []);
    this.#sites = new CallSites(this.#checker, files, deployed);
  }

  /** The name of the variable that a node changes during a call, if any. */
  variableChangedBy(node: TS.Node): string | undefined {
    const changed = changedBy(node);
    if (!changed || !ownerOf(node)) return undefined;

    const search = { seen: new Set<TS.Node>(), followsArguments: true };
    const name = ts.isCallExpression(node)
      ? this.#changedByCall(node, changed, search)
      : first(targetsIn(changed), (target) => this.#assigned(target, search));
    return name && this.#sites.runsInCall(node) && !this.#createsClient(node) ? name : undefined;
  }

  #changedByCall(call: TS.CallExpression, changed: TS.Expression, search: Search) {
    const method = call.expression as TS.PropertyAccessExpression;
    if (changed !== method) return this.#origin(changed, search);
    if (REORDERING.includes(method.name.text)) return undefined;
    const name = this.#origin(method.expression, search);
    return name && this.#isOfCollection(method) ? name : undefined;
  }

  #assigned(target: TS.Node, search: Search): string | undefined {
    if (ts.isIdentifier(target)) return this.#variable(target);
    if (!isAccess(target) || target.getText().endsWith(".lastIndex")) return undefined;
    return this.#isScope(target.expression)
      ? this.#variable(target)
      : this.#origin(target.expression, search);
  }

  /** The name of the variable that holds the value of an expression, or an object around it. */
  #origin(expression: TS.Node, search: Search): string | undefined {
    const node = unwrapped(expression);
    if (search.seen.has(node)) return undefined;
    search.seen.add(node);

    let name;
    if (ts.isIdentifier(node)) {
      name = this.#variable(node) ?? this.#originOfLocal(node, search);
    } else if (isAccess(node)) {
      const { expression: owner } = node;
      name = this.#isScope(owner) ? this.#variable(node) : this.#origin(owner, search);
    } else if (ts.isCallExpression(node)) {
      name = this.#originOfResult(node, search);
    } else if (node.kind === ts.SyntaxKind.ThisKeyword && search.followsArguments) {
      name = first(this.#receiversOf(node), (receiver) => this.#origin(receiver, search));
    }
    return name && !this.#isOfPackage(node) ? name : undefined;
  }

  #originOfLocal(name: TS.Identifier, search: Search): string | undefined {
    let declaration: TS.Node | undefined = declarationOf(this.#checker, name);
    const owner = declaration && ownerOf(declaration);
    if (!declaration || !owner) return undefined;
    while (ts.isBindingElement(declaration) && !declaration.dotDotDotToken) {
      declaration = declaration.parent.parent;
    }

    let origin;
    if (ts.isParameter(declaration) && search.followsArguments) {
      origin = first(this.#argumentsOf(declaration), (it) => this.#origin(it, search));
    } else if (ts.isVariableDeclaration(declaration)) {
      const loop = declaration.parent.parent;
      const value = ts.isForOfStatement(loop) ? loop.expression : declaration.initializer;
      origin = value && this.#origin(value, search);
    }
    // A variable that is assigned again can hold a copy by now.
    const isAssigned = (node: TS.Node) => changedBy(node)?.getText() === name.text;
    const assignments = () => descendants(owner).filter(ts.isBinaryExpression);
    return origin && !assignments().some(isAssigned) ? origin : undefined;
  }

  /** The objects on which calls run the method around a `this`. */
  #receiversOf(self: TS.Node): TS.Node[] {
    const method = functionOf(memberAround(self));
    if (!method || ts.isConstructorDeclaration(method)) return [];
    const uses = this.#sites.usesOf(method).filter(isAccess);
    return uses.filter((use) => this.#sites.runsInCall(use)).map((use) => use.expression);
  }

  /** The values that calls pass for a parameter. A collection stands for its elements. */
  #argumentsOf(parameter: TS.ParameterDeclaration): TS.Node[] {
    const index = parameter.parent.parameters.indexOf(parameter);
    const uses = this.#sites.usesOf(parameter.parent).filter((it) => this.#sites.runsInCall(it));
    return uses.flatMap((use) => {
      const collection = iteratedBy(use);
      const passed = parameter.dotDotDotToken ? undefined : callOf(use)?.arguments?.[index];
      if (!collection) return passed ?? [];
      const isReducing = /\.reduce\w*$/.test(collection.parent.getText());
      return index === (isReducing ? 1 : 0) ? collection : [];
    });
  }

  #originOfResult(call: TS.CallExpression, search: Search): string | undefined {
    const callee = call.expression;
    if (ts.isPropertyAccessExpression(callee) && LOOKUPS.includes(callee.name.text)) {
      if (callee.expression.getText() === "Object") {
        return call.arguments[0] && this.#elementsOf(call, call.arguments[0], search);
      }
      const name = this.#elementsOf(call, callee.expression, search);
      return name && this.#isOfCollection(callee) ? name : undefined;
    }

    // A getter function such as `const registry = () => entries`.
    const { body } = functionOf(declarationOf(this.#checker, callee)) ?? {};
    const last = body && ts.isBlock(body) ? body.statements.at(-1) : undefined;
    const result = last && ts.isReturnStatement(last) ? last.expression : body;
    return result && this.#origin(result, { ...search, followsArguments: false });
  }

  /** A lookup that returns a new array shares only its elements with the collection. */
  #elementsOf(call: TS.CallExpression, collection: TS.Node, search: Search): string | undefined {
    const isElement = /\.(at|find|findLast|get)$/.test(call.expression.getText());
    const isIterated =
      ts.isForOfStatement(call.parent) ||
      (ts.isPropertyAccessExpression(call.parent) && call.parent.name.text === "forEach");
    return isElement || isIterated ? this.#origin(collection, search) : undefined;
  }

  /** The name of the variable that a node names, if it outlives the build and has no tag. */
  #variable(node: TS.Node): string | undefined {
    const declaration = declarationOf(this.#checker, node);
    const name = ts.isIdentifier(node) ? node.text : memberName(node);
    // Only a property of `globalThis` or of a class can lack a declaration.
    if (!declaration) return ts.isIdentifier(node) ? undefined : name;
    if (!this.#files.has(declaration.getSourceFile())) return undefined;

    const root = ts.isBindingElement(declaration)
      ? ts.walkUpBindingElementsAndPatterns(declaration)
      : declaration;
    const isVariable = ts.isVariableDeclaration(root);
    const isShared = isVariable
      ? !ownerOf(root) || this.#isCaptured(root, node)
      : ts.isExportAssignment(root) || (ts.isPropertyDeclaration(root) && isStatic(root));
    const declarations = [isVariable ? root.parent.parent : root];
    return isShared && !hasTag({ name, declarations }, "transient") ? name : undefined;
  }

  /** Whether `use` is in a closure that a function returns to the top level of a module. */
  #isCaptured(variable: TS.Node, use: TS.Node): boolean {
    const factory = ownerOf(variable)!;
    const closure = ts.findAncestor(use, (it) => ts.isFunctionLike(it) && ownerOf(it) === factory);
    if (!closure) return false;
    return (
      [closure, ...this.#sites.usesOf(closure)].some((it) => isReturnedBy(factory, it)) &&
      this.#sites.usesOf(factory).some((it) => callOf(it) && !ownerOf(it))
    );
  }

  /** Whether an expression is a class, a module or `globalThis`, whose members are variables. */
  #isScope(expression: TS.Node): boolean {
    const node = unwrapped(expression);
    if (node.kind === ts.SyntaxKind.ThisKeyword) {
      const member = memberAround(node);
      return member !== undefined && isStatic(member);
    }
    if (!ts.isIdentifier(node)) return false;
    if (node.text === "globalThis") return true;
    const declaration = declarationOf(this.#checker, node);
    return (
      declaration !== undefined &&
      this.#files.has(declaration.getSourceFile()) &&
      (ts.isClassLike(declaration) ||
        ts.isSourceFile(declaration) ||
        ts.isModuleDeclaration(declaration))
    );
  }

  /** Whether a method is one of the language or the SDK, so that its name says what it does. */
  #isOfCollection(method: TS.PropertyAccessExpression): boolean {
    const symbol = this.#checker.getSymbolAtLocation(method);
    const file = symbol?.declarations?.[0]?.getSourceFile();
    return Boolean(file && (this.#program.isSourceFileDefaultLibrary(file) || sdkName(symbol)));
  }

  /** Whether a value is an object with methods that a package declares, such as an API client. */
  #isOfPackage(value: TS.Node): boolean {
    const type = this.#checker.getAwaitedType(this.#checker.getTypeAtLocation(value));
    const isOfPackage = ({ flags, valueDeclaration }: TS.Symbol) =>
      flags & ts.SymbolFlags.Method &&
      valueDeclaration &&
      this.#program.isSourceFileFromExternalLibrary(valueDeclaration.getSourceFile()) &&
      !this.#program.isSourceFileDefaultLibrary(valueDeclaration.getSourceFile());
    const members = type?.getNonNullableType().getProperties() ?? [];
    return members.some((member) => isOfPackage(member) && !sdkName(member));
  }

  /** Whether a node is like `client ??= new Client()`, which each call repeats without harm. */
  #createsClient(node: TS.Node): boolean {
    if (!ts.isBinaryExpression(node) || !this.#isOfPackage(node.right)) return false;
    const { BarBarEqualsToken, QuestionQuestionEqualsToken } = ts.SyntaxKind;
    if ([BarBarEqualsToken, QuestionQuestionEqualsToken].includes(node.operatorToken.kind)) {
      return true;
    }

    const variable = node.left.getText();
    const testsPresence = ({ expression }: TS.IfStatement) =>
      expression.getText().replace(/^!|\s*[!=]==?\s*(null|undefined)$/g, "") === variable;
    return (
      !descendants(node.right).some((it) => it.getText() === variable) &&
      descendants(ownerOf(node)!).filter(ts.isIfStatement).some(testsPresence)
    );
  }
}

function first<T>(items: T[], find: (item: T) => string | undefined): string | undefined {
  for (const item of items) {
    const found = find(item);
    if (found) return found;
  }
  return undefined;
}

const isAccess = (node: TS.Node): node is TS.AccessExpression =>
  ts.isPropertyAccessExpression(node) || ts.isElementAccessExpression(node);

/** `Board.count` for that expression, and `count` for `this.count`. */
const memberName = (access: TS.Node) => access.getText().replace(/^(this|\(.*\))\./s, "");

/** What an assignment sets. With destructuring, there are several targets. */
function targetsIn(left: TS.Node): TS.Node[] {
  const node = unwrapped(left);
  if (ts.isArrayLiteralExpression(node)) return node.elements.flatMap(targetsIn);
  if (ts.isObjectLiteralExpression(node)) return node.properties.flatMap(targetsIn);
  if (ts.isPropertyAssignment(node)) return targetsIn(node.initializer);
  return ts.isShorthandPropertyAssignment(node) ? [node.name] : [node];
}

/** The method or property that determines the value of a `this`. */
function memberAround(node: TS.Node): TS.Declaration | undefined {
  return ts.findAncestor(
    node,
    (it) => ts.isPropertyDeclaration(it) || (ts.isFunctionLike(it) && !ts.isArrowFunction(it)),
  ) as TS.Declaration | undefined;
}

/** Whether a function returns a value, alone or as a member of an object literal. */
function isReturnedBy(owner: TS.Node, value: TS.Node): boolean {
  const { parent } = value;
  if (parent === owner || ts.isReturnStatement(parent)) return ownerOf(value) === owner;
  const isLiteral = ts.isObjectLiteralExpression(parent) || ts.isObjectLiteralElement(parent);
  return (isLiteral || unwrapped(parent) !== parent) && isReturnedBy(owner, parent);
}
