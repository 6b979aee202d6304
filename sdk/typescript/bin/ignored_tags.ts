// Rejects a tag that would have no effect, because its author would rely on it. public_marks.ts
// does the same for `@public`.
import type TS from "typescript6";

import { errorAt, ts } from "./compiler.js";
import { commentsBefore, hasTag } from "./doc_comments.js";
import { isVisible, lineageOf, memberError, signatureOf } from "./members.js";

const TAGS = ["atomic", "function", "public", "readonly", "task", "transient"];
/** A word that begins with `@`, with the parentheses of a decorator. */
const TAG_LIKE = /(?<=[\s*])@[\w-]+(\(\))?/g;

/** The problem and its remedy. */
type Objection = [problem: string, hint: string];

/** Throws for an ignored tag in a class. `exported` has the members that the host can call. */
export function checkTags(
  checker: TS.TypeChecker,
  type: TS.Type,
  statics: TS.Type,
  exported: TS.Symbol[],
): void {
  for (const owner of lineageOf(type).filter(isInSource)) {
    const tag = ["atomic", "readonly"].find((it) => hasTag(owner, it));
    if (tag) throw memberError(owner, `a class cannot be @${tag}`, "mark each of its methods");
  }

  for (const member of [...type.getProperties(), ...statics.getProperties()].filter(isInSource)) {
    const isStatic = statics.getProperties().includes(member);
    const check = isStatic ? checkStaticMethod : checkMethod;
    const objection =
      checkSpelling(member) ??
      (signatureOf(checker, member) ? check(member, exported.includes(member)) : checkData(member));
    if (objection) throw memberError(member, `${member.name}: ${objection[0]}`, objection[1]);
  }
}

/** Throws for a function outside of a class that has the tag of a method. */
export function checkTagsOfFunctions(files: TS.SourceFile[]): void {
  for (const node of files.flatMap((file) => file.statements.filter(ts.isFunctionDeclaration))) {
    const name = node.name?.text ?? "the default export";
    const tag = ["atomic", "task"].find((it) => hasTag({ name, declarations: [node] }, it));
    if (!tag) continue;
    const kind = tag === "task" ? "static method" : "method";
    throw errorAt(
      node,
      `${name}: @${tag} has no effect on a function`,
      `make it a ${kind} of the class`,
    );
  }
}

/** In the declarations of a package, tags have only their meanings in JSDoc. */
const isInSource = (symbol?: TS.Symbol) =>
  symbol?.declarations?.some((node) => !node.getSourceFile().isDeclarationFile);

function checkStaticMethod(member: TS.Symbol, isExported: boolean): Objection | undefined {
  if (hasTag(member, "atomic")) {
    return ["a static method cannot be @atomic", "remove `static`: a transaction needs an object"];
  }
  if (hasTag(member, "task") && hasTag(member, "function")) {
    return ["a static method cannot be both @task and @function", "remove one of the tags"];
  }
  if (!isExported && hasTag(member, "readonly")) {
    return [
      "@readonly has no effect, because this static method is a helper that callers cannot reach",
      "write /** @function @readonly */ to make it a function, or remove the tag",
    ];
  }
  return undefined;
}

function checkMethod(member: TS.Symbol, isExported: boolean): Objection | undefined {
  const tag = ["task", "function"].find((it) => hasTag(member, it));
  if (tag) return [`a @${tag} runs without an object`, "add `static`, or remove the tag"];

  // Only `authorize` and the HTTP handler are visible and not exported.
  if (!isExported && isVisible(member) && hasTag(member, "atomic")) {
    return ["@atomic has no effect, because this is not a method for callers", "remove the tag"];
  }
  return undefined;
}

/** JSDoc has `@readonly` for properties and getters, so that tag is no mistake here. */
function checkData(member: TS.Symbol): Objection | undefined {
  const tag = ["atomic", "task", "function"].find((it) => hasTag(member, it));
  return tag ? [`@${tag} has no effect on a property`, "make it a method"] : undefined;
}

function checkSpelling({ declarations = [] }: TS.Symbol): Objection | undefined {
  const comments = declarations.flatMap(commentsBefore).filter((it) => it.startsWith("/**"));
  for (const word of comments.flatMap((comment) => comment.match(TAG_LIKE) ?? [])) {
    const letters = word.toLowerCase().replace(/[^a-z]/g, "");
    // Other tools have tags that resemble `@task`, such as `@tags`.
    const meant = TAGS.find((tag) => (tag === "task" ? letters === tag : isSimilar(letters, tag)));
    const isKnown = word === `@${meant}` || word.toLowerCase() === "@public";
    if (meant && !isKnown) return [`${word} has no effect`, `write @${meant}`];
  }
  return undefined;
}

/** Whether two words are equal apart from one added, missing, replaced or moved letter. */
function isSimilar(first: string, second: string): boolean {
  const variants = (word: string) => [
    word,
    ...Array.from(word, (_, index) => word.slice(0, index) + word.slice(index + 1)),
  ];
  return variants(first).some((variant) => variants(second).includes(variant));
}
