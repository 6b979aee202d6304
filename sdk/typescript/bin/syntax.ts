// Questions about expressions, for the checks that follow values and calls through the source.
import type TS from "typescript6";

import { ts } from "./compiler.js";

/** The methods that change an array, a map or a set. */
const MUTATORS = [
  "add",
  "clear",
  "delete",
  "fill",
  "pop",
  "push",
  "reverse",
  "set",
  "shift",
  "sort",
  "splice",
  "unshift",
];

/** What a node assigns to, or the method by which it changes a collection. */
export function changedBy(node: TS.Node): TS.Expression | undefined {
  const { FirstAssignment, LastAssignment, PlusPlusToken, MinusMinusToken } = ts.SyntaxKind;
  if (ts.isBinaryExpression(node)) {
    const { kind } = node.operatorToken;
    return kind >= FirstAssignment && kind <= LastAssignment ? node.left : undefined;
  }
  if (ts.isPrefixUnaryExpression(node) || ts.isPostfixUnaryExpression(node)) {
    return [PlusPlusToken, MinusMinusToken].includes(node.operator) ? node.operand : undefined;
  }
  if (ts.isDeleteExpression(node)) return node.expression;
  if (ts.isCallExpression(node) && ts.isPropertyAccessExpression(node.expression)) {
    if (node.expression.getText() === "Object.assign") return node.arguments[0];
    return MUTATORS.includes(node.expression.name.text) ? node.expression : undefined;
  }
  return undefined;
}

/** The declaration that a name or a member access refers to, also through imports. */
export function declarationOf(checker: TS.TypeChecker, node: TS.Node): TS.Declaration | undefined {
  const symbol =
    checker.getShorthandAssignmentValueSymbol(node.parent) ?? checker.getSymbolAtLocation(node);
  const isImport = symbol && symbol.flags & ts.SymbolFlags.Alias;
  const target = isImport ? checker.getAliasedSymbol(symbol) : symbol;
  // The first declaration of an overloaded function has no body.
  return target?.declarations?.find(functionOf) ?? target?.valueDeclaration;
}

/** The function with a body that a declaration is, or that it has as its initial value. */
export function functionOf(declaration?: TS.Node): TS.FunctionLikeDeclaration | undefined {
  const value = declaration && "initializer" in declaration && declaration.initializer;
  const node = value ? unwrapped(value as TS.Node) : declaration;
  const hasBody = node && ts.isFunctionLike(node) && "body" in node && node.body;
  return hasBody ? (node as TS.FunctionLikeDeclaration) : undefined;
}

/** The expression without parentheses and type assertions. */
export function unwrapped(node: TS.Node): TS.Node {
  const isWrapper =
    ts.isParenthesizedExpression(node) ||
    ts.isAssertionExpression(node) ||
    ts.isNonNullExpression(node) ||
    ts.isSatisfiesExpression(node);
  return isWrapper ? unwrapped(node.expression) : node;
}

export const isStatic = (member: TS.Declaration): boolean =>
  Boolean(ts.getCombinedModifierFlags(member) & ts.ModifierFlags.Static);

/** The node itself and all nodes below it, in the order of the source. */
export function descendants(node: TS.Node, found: TS.Node[] = []): TS.Node[] {
  found.push(node);
  ts.forEachChild(node, (child) => void descendants(child, found));
  return found;
}
