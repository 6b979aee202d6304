// Writes the types of a client for end users. Those of the source also have the methods that are
// not public, because a doc comment is no part of a type.
import { relative, sep } from "node:path";

import type { Declared } from "../src/declaration.js";
import { BUILD_FOLDER } from "./project.js";

/** The text of a declaration file in the build folder. */
export function printPublicTypes(source: string, classes: Declared["classes"]): string {
  const module = relative(BUILD_FOLDER, source).replaceAll(sep, "/");
  const lines = Object.entries(classes).flatMap(([name, { exportName, methods }]) => {
    if (exportName === undefined) return [];
    const names = (kind: string) => {
      const marked = Object.keys(methods).filter((method) => methods[method].public === kind);
      return marked.map((method) => JSON.stringify(method)).join(" | ") || "never";
    };
    const type = `Source[${JSON.stringify(exportName)}]`;
    const instance = `Pick<${type}["prototype"], ${names("method")}>`;
    const functions = `Pick<${type}, ${names("function")}>`;
    return [`  ${JSON.stringify(name)}: (abstract new () => ${instance}) & ${functions};\n`];
  });
  return (
    "// Written by each build. Use it as in `createClient<Classes>()`.\n" +
    `type Source = typeof import(${JSON.stringify(module.replace(/\.([cm]?)ts$/, ".$1js"))});\n\n` +
    `/** The classes with only their public methods and functions. */\n` +
    `export type Classes = {\n${lines.join("")}};\n`
  );
}
