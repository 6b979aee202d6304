// Finds where a source uses the functions and types of the SDK, under whatever names it has
// imported them.
import { realpathSync } from "node:fs";
import { dirname } from "node:path";

import type TS from "typescript6";

import { ts } from "./compiler.js";
import { sdkModule } from "./platform.js";

/** A call of a function of the SDK, or of a method of a flow. */
export interface SdkCall {
  name: string;
  isStep: boolean;
  /** The arguments, without the name of a step. */
  args: TS.Expression[];
  typeArgument?: TS.TypeNode;
  node: TS.CallExpression;
}

/** The methods of a flow that the build reads also if they have no type arguments. */
const READ_METHODS = ["continueAsNew", "signal", "step", "task"];
const SDK_DECLARATIONS = realpathSync(dirname(sdkModule("index")));

/** The name under which the SDK declares a symbol; undefined for the symbols of other files. */
export function sdkName(symbol: TS.Symbol | undefined): string | undefined {
  const file = symbol?.declarations?.[0]?.getSourceFile();
  const isSdk =
    file?.isDeclarationFile && realpathSync(dirname(file.fileName)) === SDK_DECLARATIONS;
  return isSdk ? symbol?.name : undefined;
}

/**
 * Selects calls by their syntax. Resolving each one would check the types of most of the source.
 */
function mayCallSdk({ typeArguments, expression }: TS.CallExpression): boolean {
  if (typeArguments || ts.isIdentifier(expression)) return true;
  return ts.isPropertyAccessExpression(expression) && READ_METHODS.includes(expression.name.text);
}

export function sdkCalls(checker: TS.TypeChecker, files: TS.SourceFile[]): SdkCall[] {
  const calls: SdkCall[] = [];
  const visit = (node: TS.Node) => {
    if (ts.isCallExpression(node) && mayCallSdk(node)) {
      const symbol = checker.getSymbolAtLocation(node.expression);
      const target =
        symbol && symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
      const name = sdkName(target);
      const isStep = Boolean(target && target.flags & ts.SymbolFlags.Method);
      if (name) {
        calls.push({
          name,
          isStep,
          args: node.arguments.slice(isStep ? 1 : 0),
          typeArgument: node.typeArguments?.[0],
          node,
        });
      }
    }
    ts.forEachChild(node, visit);
  };
  files.forEach(visit);
  return calls;
}

/** `T` if the parameter has the type `Outcome<T>`. */
export function outcomeValue(
  checker: TS.TypeChecker,
  param: TS.Symbol | undefined,
): TS.Type | undefined {
  const type = param && checker.getTypeOfSymbol(param);
  const success = type?.isUnion()
    ? type.types.find((part) => sdkName(part.symbol) === "Success")
    : undefined;
  return success && checker.getTypeArguments(success as TS.TypeReference)[0];
}

/** Whether the first parameter of a signature is a `Flow`. */
export function takesFlow(checker: TS.TypeChecker, { parameters: [first] }: TS.Signature): boolean {
  return first !== undefined && sdkName(checker.getTypeOfSymbol(first).symbol) === "Flow";
}
