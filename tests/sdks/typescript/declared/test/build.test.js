// What the build reads from a source. These tests are not in sdk/typescript/test because they need
// the compiler.
import { writeFileSync } from "node:fs";

import { expect, test, vi } from "vitest";

import { readDeclaration } from "../vendor/oprc-sdk/target/bin/declaration.js";
import { Call } from "../vendor/oprc-sdk/target/src/calls.js";
import { Declaration } from "../vendor/oprc-sdk/target/src/declaration.js";

vi.setConfig({ testTimeout: 60_000 });

function read(members, names = ["Probe"]) {
  writeFileSync(
    "target/probe.ts",
    `import { FieldMap, type Outcome, remote as call, task } from "oprc-sdk";\nexport default class Probe { ${members} }`,
  );
  return readDeclaration("target/probe.ts", names);
}

test.each([
  ["getURL() {} get_url() {}", "the methods getURL and get_url are both get-url"],
  [
    "each(visit: () => void) {}",
    "Probe.each (target/probe.ts:2): the parameter visit cannot be passed",
  ],
  ["#count = 0; run() {}", "write `private count` to store it"],
  ["#items = new FieldMap<number>(); run() {}", "write `private items` to store it"],
  ["pattern = /a/; run() {}", "the property pattern of Probe cannot be stored"],
  [
    'static work() { return 1; } run(_: Outcome<string>) { task(Probe.work, { reply: "run" })(); }',
    "method run(outcome: Outcome<number>)",
  ],
  ["/** @task */ static run() {} run() {}", "the methods run and run are both run"],
  ["// @atomic\nrun() {}", "run: @atomic counts only in a doc comment; write /** @atomic */"],
  ["/* @readonly */ run() {}", "write /** @readonly */"],
  ["run( {}", "target/probe.ts:2: "],
])("the build rejects %s", (members, error) => {
  expect(() => read(members)).toThrow(error);
});

test("each class of the manifest must be exported", () => {
  expect(() => read("run() {}", ["Probe", "Other"])).toThrow("exports no class Other");
});

test("a #private property that is not stored is reported, unless it is marked", () => {
  const { classes, notes } = read("#pattern = /a/; /** @transient */ #count = 0; run() {}");
  expect([classes.Probe.state.properties, notes]).toEqual([
    {},
    [expect.stringContaining("Probe.#pattern is not stored")],
  ]);
});

test("a #private collection is rejected even if its elements cannot be stored", () => {
  expect(read("#abort?: AbortController; run() {}").notes).toHaveLength(1);
  expect(() => read("#rules = new Map<string, { pattern: RegExp }>(); run() {}")).toThrow(
    "mark it with /** @transient */",
  );
});

test("a call of another project has the types of its type argument", () => {
  const declared = read(`run(name: string) {
    call<{ due(): Date }>("Order", "a");
    call<{ due(): Date; tags(): Set<string> }>(name, "a");
    call<{ due(): string }>(name, "a");
  }`);
  const call = (className, name, result) =>
    new Call(new Declaration(declared), className, name, `${name}: func() -> ${result}`, []);
  expect(call("Order", "due", "string").result('"1970-01-01T00:00:00Z"')).toEqual(new Date(0));
  expect(call("Other", "tags", "list<string>").result('["a"]')).toEqual(new Set(["a"]));
  expect(() => call("Other", "due", "string")).toThrow("calls due with different types");
});
