// Finds the properties whose initial values can differ between calls, such as a random id. The SDK
// stores those at their first use. In doubt a value counts as computed, which costs one write.
import type TS from "typescript6";

import { ts } from "./compiler.js";
import { lineageOf } from "./members.js";

/** What the source says about the initial value of a property. */
export type InitialValue = "none" | "constant" | "computed";

/** Classifies the initial value of a `property` of the class `owner`. */
export function initialValueOf(
  checker: TS.TypeChecker,
  owner: TS.Type,
  property: TS.Symbol,
): InitialValue {
  const computes = (node: TS.Node) => isComputation(checker, node);
  const declarations = property.declarations ?? [];
  const isComputed =
    declarations.some((node) => ts.isParameter(node) || has(node, computes)) ||
    constructorsOf(owner).some((node) => mayChange(checker, node, property));
  if (isComputed) return "computed";

  // A subclass can declare a property again, and keep the initial value of its base.
  const all = membersOf(owner).filter(ts.isPropertyDeclaration);
  const initializers = all.flatMap(({ name, initializer }) =>
    initializer && (!("text" in name) || name.text === property.name) ? [initializer] : [],
  );
  if (initializers.some((node) => has(node, computes))) return "computed";
  return initializers.some((node) => node.getText() !== "undefined") ? "constant" : "none";
}

/**
 * The constant members of a computed initial value, as paths such as `meta/count` for
 * `meta = { id: randomUUID(), count: 0 }`.
 */
export function constantMembersOf(
  checker: TS.TypeChecker,
  owner: TS.Type,
  property: TS.Symbol,
): string[] {
  const inValue = (value: TS.Expression | undefined, path: string): string[] => {
    if (!value) return [];
    if (!has(value, (node) => isComputation(checker, node))) return [path];
    if (ts.isNewExpression(value)) {
      const type = checker.getTypeAtLocation(value);
      const isConstant = (it: TS.Symbol) => initialValueOf(checker, type, it) === "constant";
      return type.getProperties().flatMap((it) => (isConstant(it) ? `${path}/${it.name}` : []));
    }
    if (!ts.isObjectLiteralExpression(value)) return [];
    // A spread can replace the members before it.
    const members = value.properties.slice(
      value.properties.findLastIndex(ts.isSpreadAssignment) + 1,
    );
    return members
      .filter(ts.isPropertyAssignment)
      .flatMap((it) =>
        "text" in it.name ? inValue(it.initializer, `${path}/${it.name.text}`) : [],
      );
  };
  const declaration = property.valueDeclaration;
  const isChanged = constructorsOf(owner).some((node) => mayChange(checker, node, property));
  if (isChanged || !declaration || !ts.isPropertyDeclaration(declaration)) return [];
  return inValue(declaration.initializer, property.name);
}

function isComputation(checker: TS.TypeChecker, node: TS.Node): boolean {
  if (ts.isNewExpression(node)) return !["Map", "Set"].includes(node.expression.getText());
  // It can be a getter. A member of an enum has a literal type.
  if (ts.isPropertyAccessExpression(node) || ts.isElementAccessExpression(node)) {
    return !checker.getTypeAtLocation(node).isLiteral();
  }
  return ts.isCallLikeExpression(node);
}

const membersOf = (type: TS.Type): TS.ClassElement[] =>
  lineageOf(type)
    .flatMap((symbol) => symbol?.declarations ?? [])
    .flatMap((node) => (ts.isClassLike(node) ? [...node.members] : []));

const constructorsOf = (type: TS.Type) => membersOf(type).filter(ts.isConstructorDeclaration);

/**
 * Whether a constructor uses the property, or lets other code reach the instance. The code of a
 * constructor from a package is not known.
 */
function mayChange(
  checker: TS.TypeChecker,
  constructor: TS.ConstructorDeclaration,
  property: TS.Symbol,
): boolean {
  const reaches = (node: TS.Node): boolean => {
    const { kind, parent } = node;
    if (kind === ts.SyntaxKind.SuperKeyword) return !ts.isCallExpression(parent);
    if (kind !== ts.SyntaxKind.ThisKeyword) return false;
    if (!ts.isPropertyAccessExpression(parent) || parent.name.text === property.name) return true;
    const member = checker.getSymbolAtLocation(parent);
    const isData =
      member &&
      member.flags & ts.SymbolFlags.Property &&
      checker.getTypeOfSymbol(member).getCallSignatures().length === 0;
    return !isData;
  };
  return constructor.getSourceFile().isDeclarationFile || has(constructor, reaches);
}

const has = (node: TS.Node, matches: (node: TS.Node) => boolean): boolean =>
  matches(node) || Boolean(node.forEachChild((child) => has(child, matches)));
