// Passes the promises of the project's own code to src/runtime/with_promises.ts, which explains
// why.
import { parseSync, type ESTree } from "rolldown/utils";

type Node = ESTree.Node;
/** An export of with_promises.ts. */
type Observer =
  | "awaited"
  | "discard"
  | "discardClosing"
  | "discardResults"
  | "watch"
  | "watchCalls"
  | "watchTimer";
export type Insertion = [at: number, text: string];
/** The code before and after a node. */
type Wrapper = [before: string, after: string];

/** The function around a node. */
interface Scope {
  name: string;
  isAsync: boolean;
  /** Whether it is written as an argument of a call. */
  isCallback: boolean;
  /** Whether it is the argument of `new Promise`, or lies within that. */
  isInExecutor: boolean;
}

/** What the bundler knows about a module and its project. */
interface Facts {
  hasWorkflows: boolean;
  /** The code of the module that remains after unused code is removed. */
  used: string;
}

const CALLS = ["CallExpression", "ChainExpression", "NewExpression"];
/** The nodes in which the result of a call can be left without a handler. */
const MAY_IGNORE = [
  "ArrayExpression",
  "AssignmentExpression",
  "ConditionalExpression",
  "LogicalExpression",
  "Property",
  "VariableDeclarator",
];
/** The methods that release a connection or a stream, which the end of a call does too. */
const CLOSING = ["cancel", "close", "destroy", "disconnect", "end", "quit"];
const CHAIN_PARTS = ["ChainExpression", "MemberExpression", "TSNonNullExpression"];
const TIMERS = ["setImmediate", "setInterval", "setTimeout"];
/** Matches a callback that uses the object or the SDK. One that aborts is only a time limit. */
const HAS_EFFECT = /^(?![^]*\.abort\()[^]*\b(this\b|(emit|message|remote|task|timer)[(<])/;

export const isNode = (value: unknown): value is Node =>
  typeof value === "object" && value !== null && "type" in value;

export const isFunction = (node: Node): node is ESTree.Function | ESTree.ArrowFunctionExpression =>
  node.type === "ArrowFunctionExpression" ||
  node.type === "FunctionDeclaration" ||
  node.type === "FunctionExpression";

const isArgument = (node: Node, parent: Node) =>
  "arguments" in parent && parent.arguments.some((argument) => argument === node);

const calleeOf = (node: Node) => ("callee" in node ? node.callee : undefined);

const nameOf = (node?: Node | null) =>
  node?.type === "Identifier" || node?.type === "PrivateIdentifier" ? node.name : undefined;

/** The name of a function, or that of the member or variable that it is the value of. */
function functionName(
  node: ESTree.Function | ESTree.ArrowFunctionExpression,
  parent: Node,
): string | undefined {
  if (node.id) return node.id.name;
  if ("key" in parent) return nameOf(parent.key);
  return "id" in parent ? nameOf(parent.id) : undefined;
}

/** Whether a node is a call that can give a promise. */
function isObservableCall(node: Node): boolean {
  const callee = calleeOf(node);
  return CALLS.includes(node.type) && callee?.type !== "Super" && nameOf(callee) !== "require";
}

function callsMethod(node: Node, name: string): boolean {
  const callee = calleeOf(node);
  return callee?.type === "MemberExpression" && nameOf(callee.property) === name;
}

const mayIgnoreResult = (parent: Node) =>
  MAY_IGNORE.includes(parent.type) || callsMethod(parent, "push");

const discardsResult = (parent: Node) =>
  parent.type === "ExpressionStatement" ||
  (parent.type === "UnaryExpression" && parent.operator === "void");

const isForEachCallback = (node: Node, parent: Node) =>
  callsMethod(parent, "forEach") &&
  "arguments" in parent &&
  parent.arguments[0] === node &&
  node.type !== "SpreadElement";

const childrenOf = (node: Node): Node[] => Object.values(node).flat().filter(isNode);

const returnsPromise = (node: Node) => isFunction(node) && node.async && !node.generator;

const isMethod = (node: Node) =>
  node.type === "MethodDefinition" || (node.type === "Property" && node.method);

/** Whether a node is an `async` function that can be replaced by an expression around it. */
const isAsyncExpression = (node: Node, parent: Node) =>
  returnsPromise(node) && node.type !== "FunctionDeclaration" && !isMethod(parent);

/** Whether a node is an argument such as `this.save.bind(this)`. */
const isBoundMethod = (node: Node, parent: Node) =>
  callsMethod(node, "bind") &&
  isArgument(node, parent) &&
  "arguments" in node &&
  node.arguments[0]?.type === "ThisExpression";

/** The names of the `async` methods in and below a node. */
function asyncMethodsIn(node: Node): string[] {
  const isAsyncMethod = isMethod(node) && "key" in node && childrenOf(node).some(returnsPromise);
  const name = isAsyncMethod ? nameOf(node.key) : undefined;
  return [...(name ? [name] : []), ...childrenOf(node).flatMap(asyncMethodsIn)];
}

/** The `async function` that a statement declares, if any. */
function declaredFunction(statement: Node): ESTree.Function | undefined {
  const node = ("declaration" in statement && statement.declaration) || statement;
  return node.type === "FunctionDeclaration" && returnsPromise(node) ? node : undefined;
}

/** Whether a node sets a timer whose callback is work of the method, which no promise awaits. */
function postponesWork(node: Node, scope: Scope, code: string): boolean {
  if (node.type !== "CallExpression" || scope.isInExecutor) return false;
  const [callback] = node.arguments;
  const isTimer = callback && TIMERS.includes(nameOf(node.callee) ?? "");
  return isTimer && HAS_EFFECT.test(code.slice(callback.start, callback.end));
}

/** The function of the runtime that gets the value of `node`, if any. */
function observerOf(
  node: Node,
  parent: Node,
  scope: Scope,
  asyncMethods: string[],
): Observer | undefined {
  if (parent.type === "AwaitExpression") return "awaited";
  if (!isObservableCall(node)) return undefined;

  const isAsyncMethod = asyncMethods.some((name) => callsMethod(node, name));
  if (discardsResult(parent)) {
    const call = node.type === "ChainExpression" ? node.expression : node;
    const isClosing = !isAsyncMethod && CLOSING.some((name) => callsMethod(call, name));
    return isClosing ? "discardClosing" : "discard";
  }

  const isArrowBody = parent.type === "ArrowFunctionExpression" && parent.body === node;
  const isReturned = isArrowBody || parent.type === "ReturnStatement";
  // A wrapper within `a?.b().c` would end the chain early.
  const isInChain = CHAIN_PARTS.includes(parent.type) || calleeOf(parent) === node;
  const mayDropPromise = isAsyncMethod && !isInChain;
  if (!isReturned) return mayDropPromise || mayIgnoreResult(parent) ? "watch" : undefined;

  // An `async` function waits for the promise that it returns.
  if (scope.isAsync) return "awaited";
  // The caller of a callback or of a short arrow function may ignore its result.
  return isArrowBody || scope.isCallback || isAsyncMethod ? "watch" : undefined;
}

/**
 * Whether a node is a `this` through which a workflow may read its state. After `new`, a call in
 * its place would be taken for the constructor.
 */
const mayReadState = (node: Node, parent: Node, scope: Scope, code: string) =>
  node.type === "ThisExpression" &&
  scope.isAsync &&
  (parent.type === "MemberExpression" || parent.type === "VariableDeclarator") &&
  !code.slice(0, node.start).trimEnd().endsWith("new");

function scopeWithin(node: Node, parent: Node, scope?: Scope): Scope | undefined {
  if (isFunction(node)) {
    const name = functionName(node, parent) ?? scope?.name ?? "";
    const isExecutor = parent.type === "NewExpression" && nameOf(parent.callee) === "Promise";
    const isInExecutor = isExecutor || Boolean(scope?.isInExecutor);
    return { name, isAsync: node.async, isCallback: isArgument(node, parent), isInExecutor };
  }
  return scope;
}

/** Insertions at the same position keep their order. */
export function inserted(code: string, insertions: Insertion[]): string {
  const sorted = insertions.toSorted(([a], [b]) => a - b);
  const parts = sorted.map(
    ([at, text], index) => code.slice(sorted[index - 1]?.[0] ?? 0, at) + text,
  );
  return parts.join("") + code.slice(sorted.at(-1)?.[0] ?? 0);
}

/** Returns the new code of the module `file`. Its lines keep their numbers. */
export function instrumented(code: string, file: string, { hasWorkflows, used }: Facts): string {
  const { program, errors, module } = parseSync(file, code, { preserveParens: false });
  // the bundler reports syntax errors
  if (errors.length > 0 || !module.hasModuleSyntax) return code;
  const lineStarts = [0, ...[...code.matchAll(/\n/g)].map(({ index }) => index + 1)];
  const asyncMethods = asyncMethodsIn(program);

  const wrapper = (observer: Observer, node: Node, name: string): Wrapper => {
    const line = lineStarts.findLastIndex((start) => start <= node.start) + 1;
    const place = [file, line, name].map((part) => JSON.stringify(part)).join(", ");
    // The bundler can then still remove an unused function.
    const annotation = observer === "watchCalls" ? "/* @__PURE__ */ " : "";
    // with a space, because minified code can have `await(x)`
    return [` ${annotation}oprcMode$.${observer}((`, `), ${place})`];
  };

  /** The outermost comes first. */
  const wrappersOf = (node: Node, parent: Node, scope?: Scope): Wrapper[] => {
    const wrappers: Wrapper[] = [];
    const observe = (observer: Observer) =>
      wrappers.push(wrapper(observer, node, scopeWithin(node, parent, scope)?.name ?? ""));
    if (scope) {
      if (isForEachCallback(node, parent) && (hasWorkflows || !isFunction(node))) {
        observe("discardResults");
      }
      const observer = observerOf(node, parent, scope, asyncMethods);
      if (observer) observe(observer);
      if (postponesWork(node, scope, code)) observe("watchTimer");
      if (hasWorkflows && mayReadState(node, parent, scope, code)) {
        wrappers.push([" oprcMode$.markLine(", ")"]);
      }
    }
    if (isAsyncExpression(node, parent) || isBoundMethod(node, parent)) observe("watchCalls");
    return wrappers;
  };

  const insertions: Insertion[] = [];
  /** Replaces each `async function` of a block at its start, because declarations are hoisted. */
  const watchDeclarations = (statements: Node[], isTopLevel: boolean): void => {
    const start = statements.find((it) => !("directive" in it && it.directive))?.start;
    for (const declared of statements.flatMap((it) => declaredFunction(it) ?? [])) {
      const name = declared.id?.name;
      // The assignment would keep an unused function, and the packages that it imports.
      if (!name || (isTopLevel && !used.includes(`async function ${name}`))) continue;
      const [before, after] = wrapper("watchCalls", declared, name);
      insertions.push([start!, `${name} =${before}${name}${after};`]);
    }
  };
  const visit = (node: Node, parent: Node, scope?: Scope): void => {
    const wrappers = wrappersOf(node, parent, scope);
    for (const [before] of wrappers) insertions.push([node.start, before]);
    if (node.type === "BlockStatement") watchDeclarations(node.body, false);
    const inner = scopeWithin(node, parent, scope);
    for (const child of childrenOf(node)) visit(child, node, inner);
    for (const [, after] of wrappers.toReversed()) insertions.push([node.end, after]);
  };
  watchDeclarations(program.body, true);
  for (const statement of program.body) visit(statement, program);
  return `${inserted(code, insertions)}\n;import * as oprcMode$ from "oprc-sdk:mode";`;
}
