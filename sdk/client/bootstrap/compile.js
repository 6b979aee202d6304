// Compiles the client to JavaScript and declarations in its folder `target`.
//
// The program `oprc` embeds the sources and is built without Node.js, so the compilation happens
// where they are installed. The package of a release is compiled already, and has no compiler.
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename } from "node:path";

import { transformSync } from "rolldown/utils";

const SOURCES = new URL("../src/", import.meta.url);
const OUTPUT = new URL("../target/", import.meta.url);

mkdirSync(OUTPUT, { recursive: true });
for (const name of readdirSync(SOURCES).filter((file) => file.endsWith(".ts"))) {
  const source = readFileSync(new URL(name, SOURCES), "utf8");
  const { code, declaration, errors } = transformSync(name, source, {
    tsconfig: false,
    typescript: { onlyRemoveTypeImports: true, declaration: { stripInternal: true } },
  });
  if (errors.length > 0) throw new Error(errors.map(({ message }) => message).join("\n"));

  const stem = basename(name, ".ts");
  writeFileSync(new URL(`${stem}.js`, OUTPUT), code);
  writeFileSync(new URL(`${stem}.d.ts`, OUTPUT), declaration ?? "");
}
