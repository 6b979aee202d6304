// Passes the promises of the project's own code to src/runtime/with_promises.js, which explains why.
import { parseSync } from "rolldown/utils";

const FUNCTIONS = ["ArrowFunctionExpression", "FunctionDeclaration", "FunctionExpression"];
const CALLS = ["CallExpression", "ChainExpression", "NewExpression"];
/** The nodes in which the result of a call can be left without a handler. */
const MAY_IGNORE = ["ArrayExpression", "AssignmentExpression", "ConditionalExpression", "ExpressionStatement", "LogicalExpression", "VariableDeclarator"];

/** The function of the runtime that gets the value of `node`, if any. `scope` is the function around it. */
function observerOf(node, parent, scope) {
  if (parent.type === "AwaitExpression") return "awaited";
  if (node.async && parent.arguments?.includes(node)) return "watchCalls";
  if (!CALLS.includes(node.type) || node.callee?.type === "Super" || node.callee?.name === "require") return undefined;
  if (parent.type === "ReturnStatement" || parent.body === node) return scope.async ? "awaited" : (parent.body || scope.isCallback) && "watch";
  const mayBeIgnored = MAY_IGNORE.includes(parent.type) || parent.callee?.property?.name === "push";
  return mayBeIgnored || parent.operator === "void" ? "watch" : undefined;
}

/** Returns the new code of the module `file`. Its lines keep their numbers. */
export function instrumented(code, file) {
  const { program, errors, module } = parseSync(file, code, { preserveParens: false });
  // the bundler reports syntax errors
  if (errors.length > 0 || !module.hasModuleSyntax) return code;
  const lineStarts = [0, ...[...code.matchAll(/\n/g)].map(({ index }) => index + 1)];
  const insertions = [];
  const visit = (node, parent, scope) => {
    const observer = scope && observerOf(node, parent, scope);
    // with a space, because minified code can have `await(x)`
    if (observer) insertions.push([node.start, ` oprcMode$.${observer}((`]);
    const name = (node.id ?? parent?.key ?? parent?.id)?.name ?? scope?.name ?? "";
    const inner = FUNCTIONS.includes(node.type) ? { name, async: node.async, isCallback: parent.arguments?.includes(node) } : scope;
    for (const child of Object.values(node).flat()) if (child?.type) visit(child, node, inner);
    if (!observer) return;
    const line = lineStarts.findLastIndex((start) => start <= node.start) + 1;
    insertions.push([node.end, `), ${JSON.stringify(file)}, ${line}, ${JSON.stringify(scope.name)})`]);
  };
  visit(program);
  insertions.sort(([a], [b]) => a - b).push([code.length, '\n;import * as oprcMode$ from "oprc-sdk:mode";']);
  return insertions.map(([at, text], index) => code.slice(insertions[index - 1]?.[0] ?? 0, at) + text).join("");
}
