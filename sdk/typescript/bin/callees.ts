// Finds what `nameCallee` of src/runtime/stack.ts needs to name the function of a failed call.
//
// The position that QuickJS reports for a call is that of the last variable or method before its
// closing parenthesis. So `a.f(b.g(x))` has one position for both calls, that of `x`.
import { parseSync, type ESTree } from "rolldown/utils";

import { NOT_A_FUNCTION } from "../src/runtime/stack.js";
import { inserted, isFunction, isNode, type Insertion } from "./instrument.js";

type Node = ESTree.Node;

/** A callee in short, such as `blob.bytes`. Empty if it has no name. */
function nameOf(node: Node, isReceiver = false): string {
  // the bundler adds a number to a name that several modules declare
  if (node.type === "Identifier") return node.name.replace(/\$\d+$/, "");
  if (node.type === "SequenceExpression") return nameOf(node.expressions.at(-1)!, true);
  if (node.type !== "MemberExpression") return "";
  const receiver = isReceiver ? "" : nameOf(node.object, true);
  if (node.computed) return isReceiver ? "" : `${receiver}[...]`;
  return receiver ? `${receiver}.${node.property.name}` : node.property.name;
}

/** Visits the nodes within `node` in the order of the code, without the names of properties. */
function visitChildren(node: Node, visit: (child: Node) => void): void {
  const hasName = "computed" in node && !node.computed;
  for (const [key, value] of Object.entries(node)) {
    if (hasName && (key === "key" || key === "property")) continue;
    if (isNode(value)) visit(value);
    else if (Array.isArray(value)) value.filter(isNode).forEach(visit);
  }
}

/**
 * Returns the `callees` of each line of a bundle, as `COLUMN,NAME,NAME...`, and its new `code`,
 * whose `catch` blocks name the callee. Lines and columns stay as they are.
 */
export function withCallees(code: string): { code: string; callees: string[][] } {
  const { program } = parseSync("bundle.js", code, { preserveParens: false });
  // a call of these cannot fail in this way
  const declared = new Set(
    program.body.map((node) => node.type === "FunctionDeclaration" && node.id?.name),
  );
  const names = new Map<number, Set<string>>();
  const insertions: Insertion[] = [];
  let position = 0;

  const visitCall = (call: ESTree.CallExpression | ESTree.NewExpression): void => {
    const { callee } = call;
    visit(callee);
    if (call.type === "CallExpression" && callee.type === "MemberExpression" && !callee.computed) {
      position = callee.property.start;
    }
    call.arguments.forEach(visit);

    const name = nameOf(callee);
    if (name && !(callee.type === "Identifier" && declared.has(callee.name))) {
      names.set(position, (names.get(position) ?? new Set<string>()).add(name));
    }
  };
  const visit = (node: Node): void => {
    if (node.type === "CallExpression" || node.type === "NewExpression") return visitCall(node);
    // the variable of `{ name }` has no position
    if (node.type === "Property" && node.shorthand && node.value.type === "Identifier") return;
    if (node.type === "Identifier") position = node.start;
    if (node.type === "CatchClause" && node.param?.type === "Identifier") {
      // With a condition, because a call would throw again at the end of the stack.
      const { name } = node.param;
      const text = `if (${name}?.message === "${NOT_A_FUNCTION}") oprcNameCallee$(${name});`;
      if (node.body.body.length > 0) insertions.push([node.body.start + 1, text]);
    }
    const outer = position;
    visitChildren(node, visit);
    if (isFunction(node)) position = outer;
  };
  visit(program);
  return { code: inserted(code, insertions), callees: byLine(code, names) };
}

/** The columns of QuickJS count bytes. */
function byLine(code: string, names: Map<number, Set<string>>): string[][] {
  const positions = [...names.keys()].sort((a, b) => b - a);
  let start = 0;
  return code.split("\n").map((line) => {
    const entries = [];
    while ((positions.at(-1) ?? Infinity) < start + line.length) {
      const position = positions.pop()!;
      const column = Buffer.byteLength(code.slice(start, position));
      entries.push([column, ...names.get(position)!].join());
    }
    start += line.length + 1;
    return entries;
  });
}
