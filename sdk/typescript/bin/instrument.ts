// Passes the promises of the project's own code to src/runtime/with_promises.ts, which explains
// why.
import { parseSync, type ESTree } from "rolldown/utils";

type Node = ESTree.Node;
/** An export of with_promises.ts. */
type Observer = "awaited" | "discard" | "discardResults" | "watch" | "watchCalls";
export type Insertion = [at: number, text: string];
/** The code before and after a node. */
type Wrapper = [before: string, after: string];

/** The function around a node. */
interface Scope {
  name: string;
  isAsync: boolean;
  /** Whether it is written as an argument of a call. */
  isCallback: boolean;
}

const CALLS = ["CallExpression", "ChainExpression", "NewExpression"];
/** The nodes in which the result of a call can be left without a handler. */
const MAY_IGNORE = [
  "ArrayExpression",
  "AssignmentExpression",
  "ConditionalExpression",
  "LogicalExpression",
  "VariableDeclarator",
];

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

/** The function of the runtime that gets the value of `node`, if any. */
function observerOf(node: Node, parent: Node, scope: Scope): Observer | undefined {
  if (parent.type === "AwaitExpression") return "awaited";
  if (isFunction(node) && node.async && isArgument(node, parent)) return "watchCalls";
  if (!isObservableCall(node)) return undefined;
  if (discardsResult(parent)) return "discard";

  const isArrowBody = parent.type === "ArrowFunctionExpression" && parent.body === node;
  const isReturned = isArrowBody || parent.type === "ReturnStatement";
  if (!isReturned) return mayIgnoreResult(parent) ? "watch" : undefined;

  // An `async` function waits for the promise that it returns.
  if (scope.isAsync) return "awaited";
  // The caller of a callback or of a short arrow function may ignore its result.
  return isArrowBody || scope.isCallback ? "watch" : undefined;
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
    return { name, isAsync: node.async, isCallback: isArgument(node, parent) };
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
export function instrumented(code: string, file: string, hasWorkflows: boolean): string {
  const { program, errors, module } = parseSync(file, code, { preserveParens: false });
  // the bundler reports syntax errors
  if (errors.length > 0 || !module.hasModuleSyntax) return code;
  const lineStarts = [0, ...[...code.matchAll(/\n/g)].map(({ index }) => index + 1)];

  /** The outermost comes first. */
  const wrappersOf = (node: Node, parent: Node, scope: Scope): Wrapper[] => {
    const wrappers: Wrapper[] = [];
    const observe = (observer: Observer) => {
      const line = lineStarts.findLastIndex((start) => start <= node.start) + 1;
      const place = [file, line, scope.name].map((part) => JSON.stringify(part)).join(", ");
      // with a space, because minified code can have `await(x)`
      wrappers.push([` oprcMode$.${observer}((`, `), ${place})`]);
    };
    if (hasWorkflows && isForEachCallback(node, parent)) observe("discardResults");
    const observer = observerOf(node, parent, scope);
    if (observer) observe(observer);
    if (hasWorkflows && mayReadState(node, parent, scope, code)) {
      wrappers.push([" oprcMode$.markLine(", ")"]);
    }
    return wrappers;
  };

  const insertions: Insertion[] = [];
  const visit = (node: Node, parent: Node, scope?: Scope): void => {
    const wrappers = scope ? wrappersOf(node, parent, scope) : [];
    for (const [before] of wrappers) insertions.push([node.start, before]);
    const inner = scopeWithin(node, parent, scope);
    for (const child of Object.values(node).flat()) if (isNode(child)) visit(child, node, inner);
    for (const [, after] of wrappers.toReversed()) insertions.push([node.end, after]);
  };
  for (const statement of program.body) visit(statement, program);
  return `${inserted(code, insertions)}\n;import * as oprcMode$ from "oprc-sdk:mode";`;
}
