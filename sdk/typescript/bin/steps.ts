// Reads the steps of workflows from the source: it derives the types of their values, and rejects
// code that would do something else than it says.
import { resolve } from "node:path";

import type TS from "typescript6";

import type { StepType } from "../src/step_values.js";
import { errorAt, ts } from "./compiler.js";
import type { Insertion } from "./instrument.js";
import { Deriver, initializerOf, UnsupportedType } from "./schema.js";
import { sdkName, takesFlow, type SdkCall } from "./sdk_uses.js";
import { withDigest } from "./step_digest.js";
import { changedBy, declarationOf, descendants } from "./syntax.js";

/** For each source file, the code that passes a {@link StepType} to its steps. */
export type StepTypes = Map<string, Insertion[]>;

/** Throws if one of the `calls` of the SDK is a step that a replay would get wrong. */
export function readSteps(checker: TS.TypeChecker, calls: SdkCall[]): StepTypes {
  const types: StepTypes = new Map();
  for (const { name, args, node } of calls.filter(({ isStep }) => isStep)) {
    if (name === "continueAsNew") rejectSkippedFinally(node);
    if (name === "step" && args[0]) rejectLostChanges(checker, args[0]);
    if (name !== "step" && name !== "signal") continue;

    const type = stepType(checker, node);
    const last = node.arguments.at(-1);
    if (!type || !last || node.arguments.some(ts.isSpreadElement)) continue;
    const file = resolve(node.getSourceFile().fileName);
    const argument = `${args.length === 0 ? ", undefined" : ""}, ${JSON.stringify(type)}`;
    types.set(file, [...(types.get(file) ?? []), [last.end, argument]]);
  }
  return types;
}

/** Undefined if the code expects nothing of the value. */
function stepType(checker: TS.TypeChecker, call: TS.CallExpression): StepType | undefined {
  if (ts.isExpressionStatement(call.parent)) return undefined;
  const type = checker.getAwaitedType(checker.getTypeAtLocation(call));
  if (!type || type.flags & ts.TypeFlags.VoidLike) return undefined;

  // A step that records a constant is meant to keep its value when the constant changes.
  const expected =
    call.typeArguments || type.isUnion() ? type : checker.getBaseTypeOfLiteralType(type);
  const deriver = new Deriver(checker, new Map());
  try {
    return withDigest(deriver.value(expected, ""), deriver.definitions);
  } catch (error) {
    // A value that cannot be recorded fails its step.
    if (error instanceof UnsupportedType) return undefined;
    throw error;
  }
}

function rejectSkippedFinally(call: TS.CallExpression): void {
  for (let node: TS.Node = call; node.parent && !ts.isFunctionLike(node); node = node.parent) {
    const block = ts.isTryStatement(node.parent) ? node.parent.finallyBlock : undefined;
    if (!block || block === node) continue;
    throw errorAt(
      call,
      "flow.continueAsNew does not return, so the finally block would not run",
      "call it after the try statement",
    );
  }
}

/** A replay skips the body of a step, and with it each change of a variable outside of it. */
function rejectLostChanges(checker: TS.TypeChecker, argument: TS.Node): void {
  const named = ts.isIdentifier(argument) ? declarationOf(checker, argument) : undefined;
  const body = named ? (initializerOf(named) ?? named) : argument;
  if (!ts.isFunctionLike(body)) return;
  const targets = descendants(body).flatMap((node) => changedBy(node) ?? []);
  const changed = new Set<TS.Node | undefined>(targets.map(rootOf));
  for (const target of targets) {
    const variable = rootOf(target);
    const declaration = variable && declarationOf(checker, variable);
    const owner = ts.findAncestor(declaration, ts.isFunctionLike);
    if (!variable || !declaration || !owner || contains(body, declaration)) continue;

    if (target !== variable || ts.isCallExpression(target.parent)) {
      // Any other object may be the state, under another name.
      if (!holdsLocalData(checker, declaration)) continue;
      // A step may complete an object that only it uses, and then store or return it.
      const uses = descendants(owner).filter(
        (node) =>
          ts.isIdentifier(node) &&
          node.text === variable.text &&
          !changed.has(node) &&
          !contains(declaration, node) &&
          declarationOf(checker, node) === declaration,
      );
      if (uses.length > 0 && uses.every((use) => contains(body, use))) continue;
    }
    throw errorAt(
      target,
      `the step changes ${variable.text}, but that is not stored, and a replay skips the step`,
      "change a property of `this`, or return the new value from flow.step",
    );
  }
}

/** The variable `order` of `order.lines[0].count`. */
function rootOf(node: TS.Expression): TS.Identifier | undefined {
  if (ts.isIdentifier(node)) return node;
  const isPart =
    ts.isPropertyAccessExpression(node) ||
    ts.isElementAccessExpression(node) ||
    ts.isNonNullExpression(node);
  return isPart ? rootOf(node.expression) : undefined;
}

/** Whether a variable holds a workflow's argument, a step's value, or a new collection. */
function holdsLocalData(checker: TS.TypeChecker, declaration: TS.Declaration): boolean {
  if (ts.isParameter(declaration)) {
    const method = declaration.parent;
    return (
      ts.isMethodDeclaration(method) &&
      !(ts.getCombinedModifierFlags(method) & ts.ModifierFlags.Static) &&
      takesFlow(checker, checker.getSignatureFromDeclaration(method)!)
    );
  }

  const node = initializerOf(declaration);
  if (!node) return false;
  if (ts.isAwaitExpression(node)) return true;
  if (ts.isCallExpression(node)) {
    return sdkName(checker.getSymbolAtLocation(node.expression)) === "step";
  }
  if (descendants(node).some(({ kind }) => kind === ts.SyntaxKind.ThisKeyword)) return false;
  if (ts.isNewExpression(node)) return ["Map", "Set"].includes(node.expression.getText());
  return ts.isArrayLiteralExpression(node) || ts.isObjectLiteralExpression(node);
}

const contains = (outer: TS.Node, node: TS.Node) =>
  ts.findAncestor(node, (ancestor) => ancestor === outer) !== undefined;
