// Finds the private methods that the source sends timers and messages to.
//
// A mapped type has no private members, so the type `Later<T>` of such a stub includes `T` itself.
// This module rejects what the compiler then accepts, but the stub cannot do.
import type TS from "typescript6";

import { errorAt, ts } from "./compiler.js";
import { isVisible, lineageOf, signatureOf } from "./members.js";
import { sdkName, takesFlow } from "./sdk_uses.js";

/** The private members of a class that `files` use as in `timer<Order>(...).expire()`. */
export function privateTargets(
  checker: TS.TypeChecker,
  files: TS.SourceFile[],
  type: TS.Type,
): Set<TS.Symbol> {
  const hidden = type.getProperties().filter((member) => !isVisible(member));
  const lineage = lineageOf(type);
  const isStub = (node: TS.Expression) => {
    const stub = checker.getTypeAtLocation(node);
    return (
      stub.isIntersection() &&
      stub.types.some(({ symbol }) => sdkName(symbol)) &&
      stub.types.some(({ symbol }) => lineage.includes(symbol))
    );
  };

  const targets = new Set<TS.Symbol>();
  const visit = (node: TS.Node) => {
    if (ts.isPropertyAccessExpression(node) && node.expression.kind !== ts.SyntaxKind.ThisKeyword) {
      const member = hidden.find(({ name }) => name === node.name.text);
      if (member && isStub(node.expression)) {
        checkUse(checker, member, node);
        targets.add(member);
      }
    }
    ts.forEachChild(node, visit);
  };
  if (hidden.length > 0) files.forEach(visit);
  return targets;
}

function checkUse(checker: TS.TypeChecker, member: TS.Symbol, use: TS.Expression): void {
  const { name } = member;
  const refuse = (what: string, hint: string) =>
    errorAt(use, `a timer or message cannot ${what}`, hint);

  const signature = signatureOf(checker, member);
  if (!signature) throw refuse(`use the property ${name}`, "call a method");
  if (name.startsWith("#")) throw refuse(`reach ${name}`, `write \`private ${name.slice(1)}\``);
  if (takesFlow(checker, signature)) {
    throw refuse(
      `start the private workflow ${name}`,
      "remove `private`: without @public, end users still cannot call it",
    );
  }

  const result = checker.getAwaitedType(signature.getReturnType());
  const hasResult = result && !(result.flags & ts.TypeFlags.VoidLike);
  const { parent } = use.parent;
  if (hasResult && !ts.isExpressionStatement(parent) && !ts.isVoidExpression(parent)) {
    throw refuse(`return the result of ${name}, which runs later`, "make the call a statement");
  }
}
