import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

const read = (path: string) => readFileSync(new URL(path, import.meta.url), "utf8");

test("ErrorCode has the codes of the reference", () => {
  const firstCells = read("../../../docs/reference/errors.md").match(/^\| `.*?\|/gm) ?? [];
  const documented = firstCells.flatMap((cell) => cell.match(/[\w-]+/g) ?? []);
  const declared = read("../src/error_codes.ts").match(/(?<=^ +\| ")[\w-]+/gm);
  assert.deepEqual(declared, documented.toSorted());
});
