// Reads doc comments: descriptions, the marks of methods, and the types of their errors.
import type TS from "typescript6";

import { ts } from "./compiler.js";
import { lineageOf } from "./members.js";
import { sdkName } from "./sdk_uses.js";

/** The text of a doc comment without its tags. For a parameter, also that of its `@param`. */
export const descriptionOf = (checker: TS.TypeChecker, symbol?: TS.Symbol): string | undefined =>
  withoutHyphen(ts.displayPartsToString(symbol?.getDocumentationComment(checker)));

/** TSDoc has a hyphen between the name or type in a tag and its text. */
const withoutHyphen = (text?: string) => text?.replace(/^- /, "") || undefined;

const textOf = (tag?: TS.JSDocTag) => withoutHyphen(ts.getTextOfJSDocComment(tag?.comment));

const tagsOf = (member: TS.Symbol) =>
  (member.declarations ?? []).flatMap((node) => ts.getJSDocTags(node));

/** The text after `@returns`. */
export const resultDescription = (method: TS.Symbol): string | undefined =>
  textOf(tagsOf(method).find(ts.isJSDocReturnTag));

/** What a tag `@throws` declares. */
export interface DeclaredError {
  payload: TS.Type;
  description?: string;
}

/**
 * The errors of a method. The type in `@throws {T}` is a `MethodError` or its payload. Other
 * exceptions are left out, because callers do not get them. Throws if a type does not exist, which
 * the compiler does not check in a comment.
 */
export function declaredErrors(checker: TS.TypeChecker, method: TS.Symbol): DeclaredError[] {
  const tags = tagsOf(method).filter(ts.isJSDocThrowsTag);
  return tags.flatMap((tag) => {
    const node = tag.typeExpression?.type;
    // The compiler reads a link after the tag, as TSDoc has it, as a type without text.
    if (!node?.getText()) return [];
    checkNames(checker, method, node);
    return payloadsOf(checker, node).map((payload) => ({ payload, description: textOf(tag) }));
  });
}

function checkNames(checker: TS.TypeChecker, method: TS.Symbol, node: TS.Node): void {
  // The compiler does not read the members of a type in a comment.
  if (ts.isTypeLiteralNode(node) || ts.isMappedTypeNode(node)) {
    throw new Error(
      `${method.name}: @throws needs a named type; declare \`type Name = ${node.getText()}\``,
    );
  }
  if (ts.isTypeReferenceNode(node)) {
    const type = checker.getTypeFromTypeNode(node);
    // An unknown name has an `any` of its own.
    if (type.flags & ts.TypeFlags.Any && type !== checker.getAnyType()) {
      throw new Error(
        `${method.name}: @throws names the unknown type ${node.getText()}; declare or import it`,
      );
    }
  }
  ts.forEachChild(node, (child) => checkNames(checker, method, child));
}

function payloadsOf(checker: TS.TypeChecker, node: TS.TypeNode): TS.Type[] {
  const type = checker.getTypeFromTypeNode(node);
  // Without a type argument, the tag says only that the method can fail.
  if (
    ts.isTypeReferenceNode(node) &&
    !node.typeArguments &&
    !type.aliasSymbol &&
    sdkName(type.symbol) === "MethodError"
  ) {
    return [checker.getUnknownType()];
  }

  const parts = type.isUnion() ? type.types : [type];
  if (!parts.some((part) => inherits(part, "Error"))) return [type];
  return parts.flatMap((part) => {
    if (inherits(part, "MethodError")) {
      return [checker.getTypeOfSymbol(part.getProperty("payload")!)];
    }
    return inherits(part, "Error") ? [] : [part];
  });
}

const inherits = (type: TS.Type, className: string) =>
  lineageOf(type).some((symbol) => symbol?.name === className);

/** The text of each comment between a node and the code before it. */
export const commentsBefore = (node: TS.Node): string[] =>
  node
    .getSourceFile()
    .text.slice(node.pos, node.getStart())
    .match(/\/\*[^]*?\*\/|\/\/.*/g) ?? [];

/**
 * Whether a doc comment before a member has a tag. It reads the text, because the compiler ignores
 * a comment that follows code in its line. Throws if another kind of comment begins with the tag:
 * its author would rely on a mark that the member lacks.
 */
export function hasTag(
  member: { name: string; declarations?: readonly TS.Node[] },
  name: string,
): boolean {
  const comments = (member.declarations ?? []).flatMap(commentsBefore);
  const words = (comment: string) =>
    comment
      .slice(2)
      .split(/[\s*,.]+/)
      .filter(Boolean);
  if (
    comments.some((comment) => comment.startsWith("/**") && words(comment).includes(`@${name}`))
  ) {
    return true;
  }
  if (comments.some((comment) => words(comment)[0] === `@${name}`)) {
    throw new Error(`${member.name}: @${name} counts only in a doc comment; write /** @${name} */`);
  }
  return false;
}
