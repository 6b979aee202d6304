// Finds the methods that run an atomic method as a plain function. The method that begins a turn
// decides whether the turn is a transaction, so the atomic method's calls would commit one by one.
import type TS from "typescript6";

import { errorAt, ts } from "./compiler.js";
import { lineageOf, signatureOf } from "./members.js";
import { sdkName, takesFlow } from "./sdk_uses.js";
import { declarationOf, descendants, functionOf, isStatic, unwrapped } from "./syntax.js";

/** A function that a method runs, with the names of the functions that lead to it. */
interface Reached {
  code?: TS.Node;
  path: string[];
}

/** Throws if one of the `methods` of the class `type` reaches an atomic one, and is not atomic. */
export function checkAtomicCalls(
  checker: TS.TypeChecker,
  type: TS.Type,
  methods: TS.Symbol[],
  isAtomic: (member: TS.Symbol) => boolean,
): void {
  const lineage = lineageOf(type);
  // This includes overridden methods, which `super` reaches.
  const members = [...type.getProperties(), ...lineage.flatMap(ownMembers)];
  const atomic = new Set(members.filter(isAtomic).flatMap((it) => it.declarations ?? []));
  if (atomic.size === 0) return;

  /** The declaration that a name stands for, unless a stub or a task runs it in another turn. */
  const targetOf = (name: TS.MemberName): TS.Declaration | undefined => {
    const { parent } = name;
    if (ts.isTypeQueryNode(parent) || ts.isQualifiedName(parent)) return undefined;
    if (!ts.isPropertyAccessExpression(parent) || parent.name !== name) {
      const declaration = declarationOf(checker, name);
      return declaration === parent ? undefined : declaration;
    }

    const receiver = checker.getTypeAtLocation(parent.expression).getNonNullableType();
    const parts = receiver.isUnionOrIntersection() ? receiver.types : [receiver];
    if (parts.some(({ symbol }) => sdkName(symbol))) return undefined;
    const declared = declarationOf(checker, name);
    if (declared && isStatic(declared)) return isTask(checker, parent) ? undefined : declared;

    // A method of a base class can reach an overriding method.
    const isSuper = unwrapped(parent.expression).kind === ts.SyntaxKind.SuperKeyword;
    const isOwn = !isSuper && receiver.symbol && lineage.includes(receiver.symbol);
    return (isOwn && type.getProperty(name.text)?.declarations?.find(functionOf)) || declared;
  };

  const entered = new Set<TS.Node>();
  for (const method of methods.filter((it) => !isAtomic(it))) {
    const code = functionOf(method.declarations?.find(functionOf));
    const reached: Reached[] = [{ code, path: [] }];
    for (const { code: body, path } of reached) {
      if (!body || entered.has(body)) continue;
      entered.add(body);
      for (const name of descendants(body).filter(ts.isMemberName)) {
        const target = targetOf(name);
        if (target && atomic.has(target)) throw mistake(checker, method, path, name);
        reached.push({ code: functionOf(target), path: [...path, name.text] });
      }
    }
  }
}

const ownMembers = (owner?: TS.Symbol): TS.Symbol[] => [...(owner?.members?.values() ?? [])];

/** Whether an expression is the argument of `task` or `flow.task`. */
function isTask(checker: TS.TypeChecker, { parent }: TS.Expression): boolean {
  return (
    ts.isCallExpression(parent) &&
    sdkName(checker.getTypeAtLocation(parent.expression).symbol) === "task"
  );
}

function mistake(checker: TS.TypeChecker, method: TS.Symbol, path: string[], use: TS.MemberName) {
  const through = path.length > 0 ? ` through ${path.join(" and ")}` : "";
  return errorAt(
    use,
    `${method.name} is not atomic, so ${use.text} would not be atomic when ${method.name} calls it${through}`,
    takesFlow(checker, signatureOf(checker, method)!)
      ? `call ${use.text} with flow.call, which runs it in a turn of its own`
      : `mark ${method.name} with /** @atomic */`,
  );
}
