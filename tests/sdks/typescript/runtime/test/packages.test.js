// Makes the table of the guide. With UPDATE_TABLE=1, it writes the table instead of comparing it.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";

import { cases } from "../src/package_cases.js";
import { deploy, startApi } from "./support.js";

const PAGE = "../../../../docs/build/npm-packages.md";
const TABLE = /(?<=\| package \| version \| result \|\n.*\n)(\|.*\n)*/;

test("the table of packages shows what they do in a component", async () => {
  const api = await startApi();
  const server = await deploy("packages", api);
  const { dependencies } = JSON.parse(readFileSync("package.json", "utf8"));
  let rows = "";
  for (const [name, run] of Object.entries(cases)) {
    const expected = JSON.stringify(await run(api));
    const result = await server
      .object("Cases")
      .run(name, api)
      .then(
        (actual) => (assert.equal(actual, expected), "works"),
        ({ message }) => `fails: "${/Error: (.*?) \(/.exec(message)?.[1] ?? message}"`,
      );
    rows += `| \`${name}\` | ${dependencies[name]} | ${result} |\n`;
  }
  if (process.env.UPDATE_TABLE) {
    writeFileSync(
      PAGE,
      readFileSync(PAGE, "utf8").replace(TABLE, () => rows),
    );
  }
  assert.equal(rows, TABLE.exec(readFileSync(PAGE, "utf8"))[0]);
  assert.ok(rows.match(/\| works \|/g).length >= 22);
});
