// Passes the promises of the project's own code to src/runtime/with_promises.ts, which explains
// why.
import { parseSync, type ESTree } from "rolldown/utils";

type Node = ESTree.Node;
/** An export of with_promises.ts. */
type Observer = "awaited" | "watch" | "watchCalls";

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
  "ExpressionStatement",
  "LogicalExpression",
  "VariableDeclarator",
];

const isNode = (value: unknown): value is Node =>
  typeof value === "object" && value !== null && "type" in value;

const isFunction = (node: Node): node is ESTree.Function | ESTree.ArrowFunctionExpression =>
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

function mayIgnoreResult(parent: Node): boolean {
  const callee = calleeOf(parent);
  const isPush = callee?.type === "MemberExpression" && nameOf(callee.property) === "push";
  const isVoid = parent.type === "UnaryExpression" && parent.operator === "void";
  return MAY_IGNORE.includes(parent.type) || isPush || isVoid;
}

/** The function of the runtime that gets the value of `node`, if any. */
function observerOf(node: Node, parent: Node, scope: Scope): Observer | undefined {
  if (parent.type === "AwaitExpression") return "awaited";
  if (isFunction(node) && node.async && isArgument(node, parent)) return "watchCalls";
  if (!isObservableCall(node)) return undefined;

  const isArrowBody = parent.type === "ArrowFunctionExpression" && parent.body === node;
  const isReturned = isArrowBody || parent.type === "ReturnStatement";
  if (!isReturned) return mayIgnoreResult(parent) ? "watch" : undefined;

  // An `async` function waits for the promise that it returns.
  if (scope.isAsync) return "awaited";
  // The caller of a callback or of a short arrow function may ignore its result.
  return isArrowBody || scope.isCallback ? "watch" : undefined;
}

/** Returns the new code of the module `file`. Its lines keep their numbers. */
export function instrumented(code: string, file: string): string {
  const { program, errors, module } = parseSync(file, code, { preserveParens: false });
  // the bundler reports syntax errors
  if (errors.length > 0 || !module.hasModuleSyntax) return code;
  const lineStarts = [0, ...[...code.matchAll(/\n/g)].map(({ index }) => index + 1)];
  const insertions: [at: number, text: string][] = [];
  const visit = (node: Node, parent: Node, scope?: Scope): void => {
    const observer = scope && observerOf(node, parent, scope);
    // with a space, because minified code can have `await(x)`
    if (observer) insertions.push([node.start, ` oprcMode$.${observer}((`]);

    const inner = isFunction(node)
      ? {
          name: functionName(node, parent) ?? scope?.name ?? "",
          isAsync: node.async,
          isCallback: isArgument(node, parent),
        }
      : scope;
    for (const child of Object.values(node).flat()) if (isNode(child)) visit(child, node, inner);

    if (!observer) return;
    const line = lineStarts.findLastIndex((start) => start <= node.start) + 1;
    insertions.push([
      node.end,
      `), ${JSON.stringify(file)}, ${line}, ${JSON.stringify(scope.name)})`,
    ]);
  };
  for (const statement of program.body) visit(statement, program);

  insertions
    .sort(([a], [b]) => a - b)
    .push([code.length, '\n;import * as oprcMode$ from "oprc-sdk:mode";']);
  return insertions
    .map(([at, text], index) => code.slice(insertions[index - 1]?.[0] ?? 0, at) + text)
    .join("");
}
