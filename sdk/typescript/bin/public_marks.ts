// Reads the tag `@public`. It opens a method to end users, so one whose meaning or owner is in
// doubt fails the build.
import type TS from "typescript6";

import { PUBLIC_OPTIONS, type PublicMark } from "../src/declaration.js";
import { hasTag } from "./doc_comments.js";
import { memberError } from "./members.js";

/** The tag, with what precedes and follows it in its line. */
const TAG = /^(.*?)(?<![^\s*,.])@public\b(.*)$/im;
/** A tag begins its line, or follows a sentence or another tag. */
const BEFORE_TAG = /(^|[*.!?]|@\w+,?)\s*$/;
/** What follows the tag is meant as options, and not as a description. */
const LIKE_OPTIONS = /^\W*((users?|visitors?|async\w*|cancel\w*able)\b|\w+\W*$)/i;
/** An option as a tag of its own, or after another tag. */
const MISPLACED = new RegExp(`\\s@(?:(?:readonly|atomic) +)?(${PUBLIC_OPTIONS.join("|")})\\b`);
const CONTRADICTIONS = ["internal", "private", "protected"];

/** The mark of a member, if it has one. */
export function publicMark(member: TS.Symbol, isStatic: boolean): PublicMark | undefined {
  // In the declarations of a package, the tag is that of TSDoc for a stable API.
  const nodes = member.declarations?.filter((it) => !it.getSourceFile().isDeclarationFile) ?? [];
  const argument = nodes.flatMap((node) => argumentsOfTags(member, node)).at(0);
  const misplaced = nodes.map(misplacedOption).find(Boolean);
  if (misplaced) {
    throw memberError(
      member,
      `${member.name}: ${misplaced} has no effect there`,
      `write it directly after @public, as in /** @public ${misplaced} */`,
    );
  }
  if (argument === undefined) return undefined;

  const contradiction = CONTRADICTIONS.find((tag) => hasTag(member, tag));
  if (contradiction) {
    throw memberError(
      member,
      `${member.name} is both @public and @${contradiction}`,
      "remove @public, unless end users may call it",
    );
  }

  const mark: PublicMark = { public: isStatic ? "function" : "method" };
  if (!LIKE_OPTIONS.test(argument)) return mark;

  // A description can follow the options after punctuation.
  for (const word of argument.split(/\.$|\s*[-:.] /)[0].split(/[\s,]+/)) {
    const option = PUBLIC_OPTIONS.find((known) => known === word);
    if (!option) {
      throw memberError(
        member,
        `${member.name} cannot be marked with @public ${argument}`,
        "@public alone admits signed-in users. It can be followed by visitors, asynchronous and " +
          "cancellable. Put a description before the tag",
      );
    }
    mark[option] = true;
  }
  return mark;
}

function misplacedOption(node: TS.Declaration): string | undefined {
  const trivia = node.getSourceFile().text.slice(node.pos, node.getStart());
  return MISPLACED.exec(trivia.match(/\/\*\*[^]*?\*\//g)?.join("") ?? "")?.[1];
}

/** For each `@public` before a declaration, the text up to the next tag or the end of its line. */
function argumentsOfTags(member: TS.Symbol, node: TS.Declaration): string[] {
  const refuse = (problem: string) =>
    memberError(
      member,
      `${member.name}: ${problem}`,
      "write /** @public */ before a method to open it; to only mention the tag, put it in backticks",
    );

  const trivia = node.getSourceFile().text.slice(node.pos, node.getStart());
  return [...trivia.matchAll(/\/\*[^]*?\*\/|\/\/.*/g)].flatMap(({ 0: comment, index }) => {
    const [tag, before, after] = TAG.exec(comment.slice(2).replace(/\*+\/$/, "")) ?? [];
    if (tag === undefined) return [];

    if (!comment.startsWith("/**")) {
      // Prose, or code that is commented out.
      if (!BEFORE_TAG.test(before) || before.includes("/**")) return [];
      throw refuse("@public counts only in a doc comment");
    }
    if (!BEFORE_TAG.test(before)) throw refuse("@public stands within a sentence");

    const rest = trivia.slice(index + comment.length);
    const endsEarlierLine =
      node.pos > 0 && !trivia.slice(0, index).includes("\n") && rest.includes("\n");
    if (endsEarlierLine || /\/\/.*[{}]\s*$/m.test(rest)) {
      throw refuse("the @public above it may belong to other code");
    }
    return after.split(/,?\s*@/)[0].trim();
  });
}
