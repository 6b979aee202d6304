// Checks the name of the class in calls such as `message<Ticket>("Ticket", id)`. For the compiler
// it is any string, and a message to a wrong class would fail only after its sender has succeeded.
import type TS from "typescript6";

import { errorAt } from "./compiler.js";
import { isVisible, lineageOf, signatureOf } from "./members.js";
import type { SdkCall } from "./sdk_uses.js";

/** A class of the source, with the name that the manifest gives it. */
export interface NamedClass {
  name: string;
  type: TS.Type;
  statics: TS.Type;
}

/** The functions of the SDK that take the name of a class, and a type with its methods. */
export const CALLING = ["remote", "functions", "message", "call"];
/** Those that take a type with its fields. */
const QUERYING = ["find", "findById", "exists", "count", "aggregate"];

/**
 * Throws for a call whose name and type are those of different classes. Returns the names that are
 * not those of `classes`, which only a deployment can check.
 */
export function checkClassNames(
  checker: TS.TypeChecker,
  calls: SdkCall[],
  classes: NamedClass[],
): string[] {
  const others = new Set<string>();
  for (const call of calls) {
    if (![...CALLING, ...QUERYING, "external"].includes(call.name) || !call.args[0]) continue;
    const nameType = checker.getTypeAtLocation(call.args[0]);
    for (const part of nameType.isUnion() ? nameType.types : [nameType]) {
      if (!part.isStringLiteral()) continue;
      if (call.name !== "external") checkType(checker, call, part.value, classes);
      if (!classes.some(({ name }) => name === part.value)) others.add(part.value);
    }
  }
  return [...others].sort();
}

function checkType(checker: TS.TypeChecker, call: SdkCall, name: string, classes: NamedClass[]) {
  if (!call.typeArgument) return;
  const declared = checker.getTypeFromTypeNode(call.typeArgument);
  const written = call.typeArgument.getText();
  const named = classes.find((it) => it.name === name);
  if (named && lineageOf(named.type).includes(declared.symbol)) return;

  const meant = classes.find(({ type }) => type.symbol === declared.symbol);
  // The only class of a component can also be deployed under the name that it has in the source.
  if (meant && (named || classes.length > 1 || name !== written)) {
    throw errorAt(
      call.node,
      `the call names the class "${name}", but its type ${written} is that of "${meant.name}"`,
      named
        ? "correct the name or the type"
        : `write "${meant.name}"; for a class of another project, declare an interface`,
    );
  }

  if (!named || !CALLING.includes(call.name)) return;
  const owner = call.name === "functions" ? named.statics : named.type;
  const isMethod = (member: TS.Symbol) => isVisible(member) && signatureOf(checker, member);
  const missing = declared
    .getProperties()
    .find((it) => isMethod(it) && !owner.getProperty(it.name));
  if (missing) {
    throw errorAt(
      call.node,
      `the class "${name}" does not have the type ${written}: it lacks ${missing.name}`,
      "correct the name or the type",
    );
  }
}
