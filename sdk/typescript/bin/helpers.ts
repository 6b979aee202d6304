// Finds helpers that get a stored property while the instance is constructed, as in
// `#bans = new Bans(this.banned)`. The property then has only its initial value. The stored one
// replaces that later, so the helper would read old values, and its changes would be lost.
import type TS from "typescript6";

import { errorAt, ts } from "./compiler.js";
import { lineageOf } from "./members.js";
import { sdkName } from "./sdk_uses.js";

/** What a property gets during the construction. */
interface Initialization {
  name: string;
  value: TS.Expression;
}

/**
 * Throws if the source shows such a helper. Returns whether the class may have one that the source
 * does not show, for which each call has to watch the initial values.
 */
export function checkHelpers(checker: TS.TypeChecker, type: TS.Type): boolean {
  const members = lineageOf(type)
    .flatMap((symbol) => symbol?.declarations ?? [])
    .flatMap((node) => (ts.isClassLike(node) ? [...node.members] : []));
  const all = members.flatMap(initializationsOf).filter(({ value }) => !ts.isFunctionLike(value));

  for (const { name, value } of all) {
    const isStored = !name.startsWith("#");
    const use = isStored ? sharedProperty(checker, value) : firstRead(checker, value, new Set());
    if (!use) continue;
    const used = use.name.text;
    throw errorAt(
      use,
      isStored
        ? `${name} would be stored with its own copy of ${used}, which a change of one would not reach`
        : `${name} would get the initial value of ${used}, and not the stored one`,
      `make it a getter, which runs when the object is loaded: get ${name}() { return ...; }`,
    );
  }
  return (
    members.some(ts.isConstructorDeclaration) ||
    all.some(({ name, value }) => name.startsWith("#") && isObject(checker, value))
  );
}

function initializationsOf(member: TS.ClassElement): Initialization[] {
  if (ts.getCombinedModifierFlags(member) & ts.ModifierFlags.Static) return [];
  if (ts.isPropertyDeclaration(member) && member.initializer) {
    return [{ name: member.name.getText(), value: member.initializer }];
  }
  if (!ts.isConstructorDeclaration(member) || !member.body) return [];
  return evaluatedNodes(member.body).flatMap((node) =>
    ts.isBinaryExpression(node) &&
    node.operatorToken.kind === ts.SyntaxKind.EqualsToken &&
    isOwnMember(node.left)
      ? [{ name: node.left.name.text, value: node.right }]
      : [],
  );
}

/** `this.a` in the values `this.a` and `new Helper(this.a)`, if it is a stored object. */
function sharedProperty(checker: TS.TypeChecker, value: TS.Expression) {
  const isOwnClass = (node: TS.Node) => {
    const declaration = checker.getTypeAtLocation(node).symbol?.valueDeclaration;
    return declaration && !declaration.getSourceFile().isDeclarationFile;
  };
  const isHelper = ts.isNewExpression(value) && isOwnClass(value);
  const kept: readonly TS.Node[] = isHelper ? (value.arguments ?? []) : [value];
  return kept.filter(isOwnMember).find((it) => readsState(checker, it) && isObject(checker, it));
}

/** The first read of a stored property by `code`, or by a method or getter that it runs. */
function firstRead(
  checker: TS.TypeChecker,
  code: TS.Node,
  entered: Set<TS.Node>,
): TS.PropertyAccessExpression | undefined {
  for (const use of evaluatedNodes(code).filter(isOwnMember)) {
    if (readsState(checker, use)) return use;

    const member = checker.getSymbolAtLocation(use)?.valueDeclaration;
    const isCalled = ts.isCallExpression(use.parent) && use.parent.expression === use;
    const runs =
      member && (ts.isGetAccessor(member) || (isCalled && ts.isMethodDeclaration(member)));
    if (!runs || !member.body || entered.has(member)) continue;
    const read = firstRead(checker, member.body, entered.add(member));
    if (read) return read;
  }
  return undefined;
}

/** Whether `this.name` gives a value that the stored one replaces. */
function readsState(checker: TS.TypeChecker, use: TS.PropertyAccessExpression): boolean {
  const member = checker.getSymbolAtLocation(use);
  if (!member || !(member.flags & ts.SymbolFlags.Property) || ts.isPrivateIdentifier(use.name)) {
    return false;
  }
  const type = checker.getTypeOfSymbol(member);
  if (type.isLiteral() || type.getCallSignatures().length > 0) return false;
  // A `FieldMap` or `FieldList` remains the same object. It only has no entries yet.
  const isCollection = ["FieldMap", "FieldList"].includes(sdkName(type.symbol) ?? "");
  return !isCollection || ts.isPropertyAccessExpression(use.parent);
}

/** The nodes of `code`, without those of functions, which run later. */
function evaluatedNodes(code: TS.Node): TS.Node[] {
  const nodes: TS.Node[] = [];
  const visit = (node: TS.Node) => {
    if (ts.isFunctionLike(node) || ts.isClassLike(node)) return;
    nodes.push(node);
    ts.forEachChild(node, visit);
  };
  visit(code);
  return nodes;
}

const isOwnMember = (node: TS.Node): node is TS.PropertyAccessExpression =>
  ts.isPropertyAccessExpression(node) && node.expression.kind === ts.SyntaxKind.ThisKeyword;

/** Whether a value can be something else than a primitive. */
function isObject(checker: TS.TypeChecker, value: TS.Expression): boolean {
  const type = checker.getTypeAtLocation(value);
  const parts = type.isUnion() ? type.types : [type];
  return parts.some(({ flags }) => flags & (ts.TypeFlags.Object | ts.TypeFlags.Any));
}
