// The classes that the guide shows fit the types of the SDK. The test is in this project because
// one of them uses `openai`.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { copyFileSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { test } from "node:test";

const ROOT = "../../../..";
const PAGES = `${ROOT}/docs/build`;
const PROJECT = "target/guide";

/** The page about workflows shows parts of a method of this class. */
const inWorkflow = (code) => `
  import { emit, type Flow, remote, StepError } from "oprc-sdk";
  import type { Stock } from "./stock";
  const DAY = 86_400_000;
  export class Order {
    total = 0;
    reminders = 0;
    static book(cents: number): void {}
    static charge(order: string, cents: number): void {}
    static refund(order: string): void {}
    static mail(to: string): void {}
    async run(flow: Flow, people: string[], charged: number) {
      ${code}
    }
  }`;

function newProject() {
  rmSync(PROJECT, { recursive: true, force: true });
  mkdirSync(`${PROJECT}/src`, { recursive: true });
  copyFileSync(`${ROOT}/cli/templates/typescript/tsconfig.json`, `${PROJECT}/tsconfig.json`);
}

function assertCompiles() {
  const { status, stdout } = spawnSync("node_modules/typescript6/bin/tsc", ["--project", PROJECT], {
    encoding: "utf8",
  });
  assert.equal(status, 0, stdout);
}

test("a new project has the types of the globals without an import of the SDK", () => {
  newProject();
  writeFileSync(`${PROJECT}/src/index.ts`, 'console.log(fetch(new URL("http://a")));');
  assertCompiles();
});

test("the classes and workflows of the guide compile in a new project", () => {
  newProject();
  for (const page of readdirSync(PAGES)) {
    for (const { 1: code, index } of readFileSync(`${PAGES}/${page}`, "utf8").matchAll(
      /^```ts(?: file=\S+)?\n(.*?)^```/gms,
    )) {
      const name = /^export (?:default )?class (\w+)/m.exec(code)?.[1];
      // Other pages import `Stock` from "./stock".
      if (name) {
        writeFileSync(`${PROJECT}/src/${name === "Stock" ? "stock" : `${page}-${index}`}.ts`, code);
      } else if (page.includes("workflow")) {
        writeFileSync(`${PROJECT}/src/${page}-${index}.ts`, inWorkflow(code));
      }
    }
  }
  assert.ok(readdirSync(`${PROJECT}/src`).length >= 10);
  assertCompiles();
});
