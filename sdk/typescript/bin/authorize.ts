// Finds the method `authorize` of a class. Whatever looks like that rule, but would not be asked or
// could not answer, fails the build.
import type TS from "typescript6";

import { errorAt, ts } from "./compiler.js";
import { lineageOf, memberError, signatureOf } from "./members.js";
import { initializerOf } from "./schema.js";
import { sdkName } from "./sdk_uses.js";

export const AUTHORIZE = "authorize";

const FORM =
  "write the rule as the method `authorize({ user, method }: Access): boolean`, " +
  "and give anything else another name";

/** Whether a class has the rule. `helpers` are its static members other than tasks. */
export function hasAuthorize(
  checker: TS.TypeChecker,
  type: TS.Type,
  helpers: TS.Symbol[],
): boolean {
  const rule = type.getProperty(AUTHORIZE);
  if (rule) {
    checkRule(checker, rule);
    return true;
  }

  for (const member of [...type.getProperties(), ...helpers]) {
    const [first] = signatureOf(checker, member)?.parameters ?? [];
    const takesAccess = first && isAccess(checker.getTypeOfSymbol(first));
    if (takesAccess || [AUTHORIZE, `#${AUTHORIZE}`].includes(member.name)) {
      const name = helpers.includes(member) ? `static ${member.name}` : member.name;
      throw memberError(member, `${name} would never be asked whom to admit`, FORM);
    }
  }
  return false;
}

const isAccess = (type: TS.Type) =>
  ["Access", "VisitorAccess"].includes(sdkName(type.symbol) ?? "");

/** Checks that the rule of a class expects no user, because `method` is open to visitors. */
export function checkRuleForVisitors(
  checker: TS.TypeChecker,
  type: TS.Type,
  method: TS.Symbol,
): void {
  const rule = type.getProperty(AUTHORIZE);
  const [access] = (rule && signatureOf(checker, rule)?.parameters) ?? [];
  if (access && sdkName(checker.getTypeOfSymbol(access).symbol) === "Access") {
    throw memberError(
      rule!,
      `${method.name} is open to visitors, but authorize expects a user`,
      "write `authorize({ user, method }: VisitorAccess)`, where user is undefined for a visitor",
    );
  }
}

function checkRule(checker: TS.TypeChecker, rule: TS.Symbol): void {
  const signature = signatureOf(checker, rule);
  const params = signature?.parameters.map((param) => checker.getTypeOfSymbol(param)) ?? [];
  if (!signature || params.length > 1 || !params.every((it) => acceptsAccess(checker, it))) {
    throw memberError(rule, "the name authorize is reserved for the rule that admits users", FORM);
  }

  const result = signature.getReturnType();
  const branches = result.isUnion() ? result.types : [result];
  if (branches.some((branch) => branch.getProperty("then"))) {
    throw memberError(
      rule,
      "authorize cannot be async",
      "remove `async` and `await`: the state, `remote` and `find` need neither, " +
        "and the rule cannot use the network",
    );
  }
  if (!branches.every(isAnswer)) {
    throw memberError(
      rule,
      `authorize returns ${checker.typeToString(result)}, but only true admits a user`,
      "return a boolean",
    );
  }
}

/** Whether a parameter asks for nothing but what an `Access` has. */
function acceptsAccess(checker: TS.TypeChecker, type: TS.Type): boolean {
  const { Any, Unknown, StringLike } = ts.TypeFlags;
  if (type.flags & (Any | Unknown)) return true;

  const members = type.getProperties();
  const isProvided = (member: TS.Symbol) =>
    member.name === "method" ||
    (member.name === "user" && !(checker.getTypeOfSymbol(member).flags & StringLike));
  return members.length > 0 && members.every(isProvided);
}

/** A falsy value, as from `this.owner && ...`, is a refusal for its author too. */
function isAnswer(type: TS.Type): boolean {
  const { Any, BooleanLike, Never, Null, Undefined, Unknown } = ts.TypeFlags;
  if (type.isLiteral()) return !type.value;
  return Boolean(type.flags & (Any | BooleanLike | Never | Null | Undefined | Unknown));
}

/**
 * Rejects `owner = context.user.id`. Until it is stored, each user would be the owner for
 * `authorize`; and each timer would fail, because it has no user.
 */
export function rejectUserAsInitialValue(checker: TS.TypeChecker, type: TS.Type): void {
  const visit = (node?: TS.Node): void => {
    if (!node || ts.isFunctionLike(node)) return;
    if (
      ts.isPropertyAccessExpression(node) &&
      node.name.text === "user" &&
      sdkName(checker.getSymbolAtLocation(node)) === "user"
    ) {
      throw errorAt(
        node,
        "an initial value cannot use context.user: each call computes it, also one without a user",
        "assign the property in the method that creates the object",
      );
    }
    ts.forEachChild(node, visit);
  };
  for (const member of type.getProperties()) visit(initializerOf(member.valueDeclaration));
  for (const owner of lineageOf(type)) {
    const constructor = owner?.members?.get(ts.InternalSymbolName.Constructor);
    for (const node of constructor?.declarations ?? []) ts.forEachChild(node, visit);
  }
}
