// Finds the properties whose initial values can differ between calls, such as a random id. The SDK
// stores those at their first use. In doubt a value counts as computed, which costs one write.
import type TS from "typescript6";

import { ts } from "./compiler.js";

/** Whether the initial value of a `property` of the class `owner` is computed. */
export function isComputed(checker: TS.TypeChecker, owner: TS.Type, property: TS.Symbol): boolean {
  const computes = (node: TS.Node): boolean => {
    if (ts.isNewExpression(node)) return !["Map", "Set"].includes(node.expression.getText());
    // It can be a getter. A member of an enum has a literal type.
    if (ts.isPropertyAccessExpression(node) || ts.isElementAccessExpression(node)) {
      return !checker.getTypeAtLocation(node).isLiteral();
    }
    return ts.isCallLikeExpression(node);
  };
  return hasConstructor(owner) || (property.declarations ?? []).some((node) => has(node, computes));
}

/** A constructor can assign any property. */
const hasConstructor = (type: TS.Type): boolean =>
  Boolean(type.symbol?.members?.has(ts.InternalSymbolName.Constructor)) ||
  (type.getBaseTypes() ?? []).some(hasConstructor);

const has = (node: TS.Node, matches: (node: TS.Node) => boolean): boolean =>
  matches(node) || Boolean(node.forEachChild((child) => has(child, matches)));
