// The build rejects code whose changes or tags would be lost, and accepts what only looks like it.
import { mkdirSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";

import { expect, test, vi } from "vitest";

import { forgetSources } from "../vendor/oprc-sdk/target/bin/compiler.js";
import { readDeclaration } from "../vendor/oprc-sdk/target/bin/declaration.js";

vi.setConfig({ testTimeout: 60_000 });

const FOLDER = "target/lost-work";
const PACKAGE = `${FOLDER}/node_modules/library`;
mkdirSync(PACKAGE, { recursive: true });
// A package can ship its source, which the compiler then reads.
writeFileSync(
  `${PACKAGE}/index.ts`,
  `const cache = new Map<string, number>();
  export const remember = (key: string) => cache.set(key, 1).size;
  export class Client { options = { key: "" }; set(key: string) { return this; } }`,
);
writeFileSync(
  `${FOLDER}/shared.ts`,
  `export const seen = new Set<string>();
  export const keep = (list: number[]) => list.push(1);`,
);

function read(top, members, manifest) {
  const path = `${FOLDER}/probe.ts`;
  writeFileSync(
    path,
    `import { FieldMap, type Flow, message, remote, task } from "oprc-sdk";
    import { Client, remember } from "library";
    import * as shared from "./shared.js";
    import { keep as add, seen } from "./shared.js";
    ${top}
    export default class Probe { ${members} }`,
  );
  forgetSources([resolve(path)]);
  return readDeclaration(path, ["Probe"], manifest);
}

const COUNTER = "class Counter { n = 0; next() { return ++this.n; } }";

test.each([
  ["nextId", "let nextId = 1;", "return nextId++;"],
  ["a", "let a = 1, b = 2;", "[a, b] = [b, a];"],
  ["id", "let id = 1; const next = () => id++;", "next();"],
  ["id", "let id = 1; function next() { id++; } next();", "next();"],
  ["hits", "let hits = 0; const routes = [() => hits++];", "routes[0]();"],
  ["list", "const list: number[] = [];", "list.push(1);"],
  ["list", "const list: number[] = [];", "add(list);"],
  ["list", "const list: number[] = []; const all = () => list;", "all().pop();"],
  ["byId", "const byId: Record<string, number> = {};", "delete byId.a;"],
  ["byId", "const byId = new Map<string, { n: number }>();", 'const it = byId.get("a")!; it.n++;'],
  ["state", "const state = { list: [1] };", "const { list } = state; list.length = 0;"],
  ["state", "const state = {};", "Object.assign(state, { a: 1 });"],
  ["rows", "const rows = [{ n: 0 }];", "for (const row of rows) row.n++;"],
  ["rows", "const rows = [{ n: 0 }];", "rows.forEach((row) => row.n++);"],
  ["cards", "const cards = new FieldMap<string>();", 'cards.set("a", "b");'],
  ["seen", "", 'seen.add("a");'],
  ["shared.seen", "", "shared.seen.clear();"],
  ["ids", `${COUNTER} const ids = new Counter();`, "ids.next();"],
  ["ids", "const ids = { n: 0, next() { return ++this.n; } };", "ids.next();"],
  ["n", "function counter() { let n = 0; return () => ++n; } const next = counter();", "next();"],
  ["Card.count", "class Card { static count = 0; id = Card.count++; }", "new Card();"],
  ["count", "class Ids { static count = 0; static next() { this.count++; } }", "Ids.next();"],
  ["total", "", "(globalThis as any).total = 1;"],
  ["owner", "let owner: string | undefined;", 'owner ??= "ann";'],
  ["client", "let client = new Client();", 'client = client.set("a");'],
])("a change of %s is rejected: %s %s", (name, top, body) => {
  expect(() => read(top, `run() { ${body} }`)).toThrow(`this changes ${name}, which is not stored`);
});

test("a change of a static property or by an initial value is rejected", () => {
  expect(() => read("", "static runs = 0; run() { Probe.runs++; }")).toThrow(
    "probe.ts:6: this changes Probe.runs",
  );
  expect(() => read("let next = 0;", "id = next++; run() {}")).toThrow("this changes next");
});

test.each([
  ["let limit = 1; limit++;", "return limit;"],
  ["const all = new Map<number, number>(); [1].forEach((it) => all.set(it, it));", "all.get(1);"],
  ["const all: number[] = []; function register() { all.push(1); } register();", "all.at(0);"],
  ["const all: number[] = []; add(all);", "add([1]);"],
  ["let now = 0; export function resetForTests() { now = 0; }", "return now;"],
  [`${COUNTER} const ids = new Counter(); ids.next();`, "new Counter().next();"],
  ["const all = [2, 1];", "const copy = all.slice(); copy.push(3); all.sort(); [...all].pop();"],
  ["const all = [{ n: 0 }];", "all.reduce((sum, it) => ((sum.n += it.n), sum), { n: 0 });"],
  ["const base = { n: 0 };", "let it = base; it = { ...it }; it.n++;"],
  ["let n = 0;", "let n = 1; n++;"],
  ["const pattern = /a/g;", "pattern.lastIndex = 0;"],
  ["function counter() { let n = 0; return () => ++n; }", "counter()();"],
  ["/** @transient */\nconst cache = new Map<number, number>();", "cache.set(1, 1);"],
  ["class Cache { /** @transient */ static hits = 0; }", "Cache.hits++;"],
  ["", 'remember("a");'],
  ["const client = new Client();", 'client.set("a"); client.options.key = "a";'],
  ["let client: Client | undefined;", "client ??= new Client();"],
  ["let client: Client | undefined;", "if (!client) client = new Client();"],
])("this loses no change: %s %s", (top, body) => {
  expect(read(top, `run() { ${body} }`).classes.Probe.methods).toHaveProperty("run");
});

test("a class with reused instances can change the variables of modules", () => {
  const { classes } = read("let runs = 0;", "run() { runs++; }", [{ instances: "reused" }]);
  expect(classes.Probe.methods).toHaveProperty("run");
});

const PAY = "/** @atomic */ pay() {}";

test.each([
  ["", "run() { this.pay(); }", "run is not atomic, so pay would not be atomic when run calls it"],
  ["", "run() { this.a(); } private a() { this.#b(); } #b() { this.pay(); }", "through a and #b"],
  ["", "run = () => [1].forEach(this.pay, this);", "mark run with /** @atomic */"],
  ["const settle = (it: Probe) => it.pay();", "run() { settle(this); }", "through settle"],
  [
    "class Rent { constructor(readonly of: Probe) {} due() { this.of.pay(); } }",
    "run() { new Rent(this).due(); }",
    "through due",
  ],
  ["", 'run(flow: Flow) { flow.step("a", () => this.pay()); }', "call pay with flow.call"],
  ["", "run() { message<Probe>().end(); } private end() { this.pay(); }", "end is not atomic"],
])("an atomic method in a plain turn is rejected: %s %s", (top, members, error) => {
  expect(() => read(top, `${PAY} ${members}`)).toThrow(error);
});

test("an atomic method of the manifest or of a base class counts too", () => {
  const source = "pay() {} run() { this.pay(); }";
  expect(() => read("", source, [{ atomic: ["pay"] }])).toThrow("run is not atomic");
  expect(read("", source, [{ atomic: ["pay", "run"] }]).classes).toHaveProperty("Probe");

  const path = `${FOLDER}/derived.ts`;
  writeFileSync(
    path,
    `class Base { ${PAY} } export class Probe extends Base { pay() { super.pay(); } }`,
  );
  expect(() => readDeclaration(path, ["Probe"])).toThrow("mark pay with /** @atomic */");
});

test.each([
  "/** @atomic */ run() { this.help(); } private help() { this.pay(); }",
  'run() { remote<Probe>("Probe", "a").pay(); const later = message<Probe>(); later.pay(); }',
  'run(flow: Flow) { return flow.call<Probe>("step", "Probe", "a").pay(); }',
  "run() { task(Probe.work)(); } static work() {}",
])("an atomic method can run in an atomic turn: %s", (members) => {
  expect(read("", `${PAY} ${members}`).classes.Probe.methods.pay.atomic).toBe(true);
});

test.each([
  ["/** @readonly */ static total() {}", "write /** @function @readonly */"],
  ["/** @atomic */ static total() {}", "a static method cannot be @atomic"],
  ["/** @task @function */ static total() {}", "both @task and @function"],
  ["/** @task */ total() {}", "a @task runs without an object"],
  ["/** @function */ total() {}", "a @function runs without an object"],
  ["/** @atomic */ get total() { return 1; }", "@atomic has no effect on a property"],
  ["/** @atomic */ authorize() { return true; }", "not a method for callers"],
  ["/** @readOnly */ total() {}", "write @readonly"],
  ["/** @read-only */ total() {}", "write @readonly"],
  ["/** @atomic() */ total() {}", "write @atomic"],
  ["/** @atmoic */ total() {}", "write @atomic"],
])("a tag without effect is rejected: %s", (members, error) => {
  expect(() => read("", `run() {}\n${members}`)).toThrow(error);
});

test("a function outside of the class cannot be a task", () => {
  expect(() => read("/** @task */ function work() {}", "run() {}")).toThrow("a static method");
});

test("tags keep their meanings in JSDoc, and a function can be read-only", () => {
  const members = `
    /** @readonly */ static LIMIT = 1;
    /** @readonly */ get size() { return 1; }
    /** @function @readonly @returns one, as @tags says */ static total() { return 1; }`;
  const { total } = read("", members).classes.Probe.methods;
  expect(total).toMatchObject({ isFunction: true, readonly: true });
});
