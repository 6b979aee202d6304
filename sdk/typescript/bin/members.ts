// Questions about the members of a class.
import type TS from "typescript6";

import { errorAt, ts } from "./compiler.js";

/** Whether code outside its class can name a member. */
export function isVisible({ name, declarations }: TS.Symbol): boolean {
  const isHidden = (node: TS.Declaration) =>
    ts.getCombinedModifierFlags(node) & ts.ModifierFlags.NonPublicAccessibilityModifier;
  // `__@` begins the name of a member whose key is a symbol
  return !/^(#|__@)/.test(name) && !declarations?.some(isHidden);
}

/** The first signature of a method, or of a property that is a function; otherwise undefined. */
export function signatureOf(checker: TS.TypeChecker, member: TS.Symbol): TS.Signature | undefined {
  if (member.flags & ts.SymbolFlags.Accessor) return undefined;
  return checker.getTypeOfSymbol(member).getCallSignatures()[0];
}

/** A class and all that it extends, also through mixins. */
export function lineageOf(type: TS.Type): TS.Symbol[] {
  if (type.isIntersection()) return type.types.flatMap(lineageOf);
  const bases = ((type as TS.TypeReference).target ?? type).getBaseTypes() ?? [];
  return [type.symbol, ...bases.flatMap(lineageOf)];
}

/** The error for a member. It names its line if the source declares it. */
export function memberError(member: TS.Symbol, problem: string, hint: string): Error {
  const node = member.declarations?.[0];
  return node ? errorAt(node, problem, hint) : new Error(`${problem}\nhint: ${hint}`);
}
