// Replaces each `import()` that the bundler has left, because its name is computed. A component has
// no loader of modules, so the engine would trap. The replacement returns a rejected promise.
import { parseSync, Visitor, type ESTree } from "rolldown/utils";

import { perModule } from "./inputs.js";

/** A global of src/runtime/globals.ts. It is as long as `import`, so all columns stay. */
const REPLACEMENT = "oprcI$";
const IMPORT_CALL = /(?<![\w$.])import(?=\s*\()/g;

/** Whether a callee is `Function` or `eval`, with which packages hide an `import()` in a string. */
function evaluates(callee: ESTree.Node): boolean {
  if (callee.type === "SequenceExpression") return evaluates(callee.expressions.at(-1)!);
  const name = callee.type === "MemberExpression" ? callee.property : callee;
  return name.type === "Identifier" && ["Function", "eval"].includes(name.name);
}

/** Returns the code of a part of a bundle, which has whole statements, without `import()`. */
export const withoutDynamicImports: (id: string, code: string) => string = perModule((code) => {
  if (code.search(IMPORT_CALL) < 0) return code;

  const starts: number[] = [];
  const visitCall = ({ callee, arguments: args }: ESTree.CallExpression | ESTree.NewExpression) => {
    for (const { type, start, end } of evaluates(callee) ? args : []) {
      if (!["Literal", "TemplateLiteral", "BinaryExpression"].includes(type)) continue;
      for (const { index } of code.slice(start, end).matchAll(IMPORT_CALL)) {
        starts.push(start + index);
      }
    }
  };
  new Visitor({
    ImportExpression: ({ start }) => void starts.push(start),
    CallExpression: visitCall,
    NewExpression: visitCall,
  }).visit(parseSync("bundle.js", code, { preserveParens: false }).program);

  return starts.reduce(
    (text, start) => text.slice(0, start) + REPLACEMENT + text.slice(start + REPLACEMENT.length),
    code,
  );
});
