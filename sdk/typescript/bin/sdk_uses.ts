// Finds where a source uses the functions and types of the SDK, under whatever names it has imported them.
import { ts } from "./compiler.js";

/** The name under which index.d.ts declares a symbol; undefined for the symbols of other files. */
export function sdkName(checker, symbol) {
  const file = symbol?.declarations?.[0]?.getSourceFile();
  // by its content, because the folder of the SDK can have any name
  return file?.isDeclarationFile && checker.getSymbolAtLocation(file)?.exports?.has("FieldMap") ? symbol.name : undefined;
}

/** The calls of the SDK's functions and of a flow's methods: `{ name, isStep, args, typeArgument, node }`. `args` lacks a step's name. */
export function sdkCalls(checker, files) {
  const calls = [];
  const visit = (node) => {
    // Resolving each call would check the types of most of the source.
    if (ts.isCallExpression(node) && (node.typeArguments || ts.isIdentifier(node.expression) || node.expression.name?.text === "task")) {
      const symbol = checker.getSymbolAtLocation(node.expression);
      const target = symbol?.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
      const name = sdkName(checker, target);
      const isStep = Boolean(target?.flags & ts.SymbolFlags.Method);
      if (name) calls.push({ name, isStep, args: node.arguments.slice(isStep ? 1 : 0), typeArgument: node.typeArguments?.[0], node });
    }
    ts.forEachChild(node, visit);
  };
  files.forEach(visit);
  return calls;
}

/** `T` if the parameter has the type `Outcome<T>`. */
export function outcomeValue(checker, param) {
  const type = param && checker.getTypeOfSymbol(param);
  const success = type?.isUnion() ? type.types.find((part) => sdkName(checker, part.symbol) === "Success") : undefined;
  return success && checker.getTypeArguments(success)[0];
}

/** Whether the first parameter of a signature is a `Flow`. */
export function takesFlow(checker, { parameters: [first] }) {
  return first !== undefined && sdkName(checker, checker.getTypeOfSymbol(first).symbol) === "Flow";
}
