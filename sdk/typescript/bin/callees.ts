// Finds what `nameCallee` of src/runtime/stack.ts needs to name the function of a failed call.
//
// The position that QuickJS reports for a call is that of the last variable or method before its
// closing parenthesis. So `a.f(b.g(x))` has one position for both calls, that of `x`.
import { parseSync, type ESTree } from "rolldown/utils";

import { NOT_A_FUNCTION } from "../src/runtime/stack.js";
import { perModule } from "./inputs.js";
import { inserted, isFunction, isNode, type Insertion } from "./instrument.js";

type Node = ESTree.Node;

/** What is called at one position. */
interface Callee {
  name: string;
  /** If it is a variable, its name in the bundle. */
  variable?: string;
}

/** The result for a part of a bundle. Its lines count from 0. */
interface Analysis {
  code: string;
  lineBreaks: number;
  /** The functions that its top level declares. */
  functions: string[];
  calls: { line: number; column: number; callees: Callee[] }[];
}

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

const analyse = perModule((code): Analysis => {
  const { program } = parseSync("bundle.js", code, { preserveParens: false });
  const callees = new Map<number, Callee[]>();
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
    if (!name) return;
    const variable = callee.type === "Identifier" ? callee.name : undefined;
    callees.set(position, [...(callees.get(position) ?? []), { name, variable }]);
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
  return {
    code: inserted(code, insertions),
    lineBreaks: code.split("\n").length - 1,
    functions: program.body.flatMap((it) => (it.type === "FunctionDeclaration" ? it.id!.name : [])),
    calls: located(code, callees),
  };
});

/** The columns of QuickJS count bytes. */
function located(code: string, callees: Map<number, Callee[]>): Analysis["calls"] {
  const positions = [...callees.keys()].sort((a, b) => b - a);
  let start = 0;
  return code.split("\n").flatMap((text, line) => {
    const calls = [];
    while ((positions.at(-1) ?? Infinity) < start + text.length) {
      const position = positions.pop()!;
      const column = Buffer.byteLength(code.slice(start, position));
      calls.push({ line, column, callees: callees.get(position)! });
    }
    start += text.length + 1;
    return calls;
  });
}

/**
 * Returns the `callees` of each line of a bundle, as `COLUMN,NAME,NAME...`, and its new `code`,
 * whose `catch` blocks name the callee. Lines and columns stay as they are. The `parts` of the
 * bundle have whole statements and lines.
 */
export function withCallees(parts: [id: string, code: string][]) {
  const analyses = parts.map(([id, code]) => analyse(id, code));
  // a call of these cannot fail in this way
  const declared = new Set<string | undefined>(analyses.flatMap(({ functions }) => functions));

  const byLine = new Map<number, string[]>();
  let firstLine = 0;
  for (const { calls, lineBreaks } of analyses) {
    for (const { line, column, callees } of calls) {
      const names = callees.filter((it) => !declared.has(it.variable)).map((it) => it.name);
      if (names.length === 0) continue;
      const entries = byLine.get(firstLine + line) ?? [];
      entries.push([column, ...new Set(names)].join());
      byLine.set(firstLine + line, entries);
    }
    firstLine += lineBreaks;
  }
  return { code: analyses.map(({ code }) => code).join(""), callees: byLine };
}
