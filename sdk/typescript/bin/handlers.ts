// Recognizes HTTP handlers. Other members can have the name `fetch` too, so their types decide.
import type TS from "typescript6";

import { ts } from "./compiler.js";

const branchesOf = (type: TS.Type) => (type.isUnion() ? type.types : [type]);

/** Whether a type is `Request` or `Response`, from whichever library of declarations. */
const isMessage = (type?: TS.Type) =>
  type !== undefined && branchesOf(type).some((branch) => branch.getProperty("bodyUsed"));

function signatureOf(checker: TS.TypeChecker, member: TS.Symbol) {
  const signature = checker.getTypeOfSymbol(member).getCallSignatures().at(0);
  const first = signature?.parameters.at(0);
  return {
    input: first && checker.getTypeOfSymbol(first),
    output: signature && checker.getAwaitedType(signature.getReturnType()),
  };
}

/** Whether a method takes a `Request`, or takes nothing and returns a `Response`. */
export function hasHandlerTypes(checker: TS.TypeChecker, member: TS.Symbol): boolean {
  const { input, output } = signatureOf(checker, member);
  return isMessage(input ?? output);
}

/**
 * Whether a static `fetch` is a handler. Routers give theirs loose types, so a parameter of type
 * `any`, or one with a `url` and a `method`, counts as a request.
 */
export function isStaticHandler(checker: TS.TypeChecker, member: TS.Symbol): boolean {
  const { input = checker.getTypeOfSymbol(member) } = signatureOf(checker, member);
  const isLoose =
    input.flags & ts.TypeFlags.Any || (input.getProperty("url") && input.getProperty("method"));
  return Boolean(isLoose) || hasHandlerTypes(checker, member);
}

/** Whether the default export of a module is an object with a `fetch`. */
export function exportsApplication(checker: TS.TypeChecker, file: TS.SourceFile): boolean {
  const module = checker.getSymbolAtLocation(file);
  const symbol = module && checker.tryGetMemberInModuleExports("default", module);
  const type = symbol && checker.getTypeOfSymbol(symbol);
  return Boolean(type?.getProperty("fetch") && type.getConstructSignatures().length === 0);
}
