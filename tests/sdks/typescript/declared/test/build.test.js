// What the build reads from a source. These tests are not in sdk/typescript/test because they need
// the compiler.
import { writeFileSync } from "node:fs";
import { resolve } from "node:path";

import { expect, test, vi } from "vitest";

import { bundle } from "../vendor/oprc-sdk/target/bin/bundle.js";
import { forgetSources } from "../vendor/oprc-sdk/target/bin/compiler.js";
import { readDeclaration } from "../vendor/oprc-sdk/target/bin/declaration.js";
import { publishedSchema } from "../vendor/oprc-sdk/target/bin/published_schema.js";
import { Call } from "../vendor/oprc-sdk/target/src/calls.js";
import { Declaration } from "../vendor/oprc-sdk/target/src/declaration.js";

vi.setConfig({ testTimeout: 60_000 });

function read(members, { names = ["Probe"], types = "", manifest } = {}) {
  writeFileSync(
    "target/probe.ts",
    `import { type Access, context, FieldMap, type Flow, message, MethodError, type Outcome, remote as call, task } from "oprc-sdk";\nexport default class Probe { ${members} }\n${types}`,
  );
  forgetSources([resolve("target/probe.ts")]);
  return readDeclaration("target/probe.ts", names, manifest);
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
  ["run(a: { b: object }) {}", "a.b cannot be passed: its type declares no members"],
  ["run(a = {}) {}", "write `Record<string, unknown>`"],
  ["\n/** @throws {MethodError<Gone>} */ run() {}", "@throws names the unknown type Gone"],
  ["\n/** @throws {{ a: 1 }} */ run() {}", "declare `type Name = { a: 1 }`"],
  ['run() { call<{ get(): object }>("Other", "a"); }', "the called method get: the result"],
  ['run(flow: Flow) { let a = 0; flow.step("a", () => { a = 1; }); }', "the step changes a, but"],
  [
    'run(flow: Flow) { const a = [0]; flow.step("a", () => a.push(1)); return { a }; }',
    "the step changes a, but",
  ],
  [
    'a = [0]; run(flow: Flow) { const a = flow.step("a", () => this.a); flow.step("b", () => a.pop()); }',
    "the step changes a, but",
  ],
  [
    'run(flow: Flow) { const a = {}; flow.step("a", () => Object.assign(a, { b: 1 })); return `${a}`; }',
    "the step changes a, but",
  ],
  [
    'run(flow: Flow) { let a = 0; const body = () => a++; flow.step("a", body); }',
    "the step changes a, but",
  ],
  ["run(flow: Flow) { try { flow.continueAsNew(); } finally {} }", "finally block would not run"],
  ["serve(request: Request) {}", "only the method `fetch` serves HTTP"],
  ["static fetch(a: Request) {} fetch(a: Request) {}", "Probe has two HTTP handlers"],
  ["static fetch(url: string) { return fetch(url); }", "Probe has no public methods"],
  ["// @public\nrun() {}", "@public counts only in a doc comment"],
  ["/** Not @public yet. */ run() {}", "@public stands within a sentence"],
  ["open() {} /** @public */\nsecret() {}", "may belong to other code"],
  ["\n/** @public */\n// old() {}\nsecret() {}", "may belong to other code"],
  ["/** @public @internal */ run() {}", "both @public and @internal"],
  ["/** @public users */ run() {}", "@public alone admits signed-in users"],
  ["/** @public @readonly visitors */ run() {}", "directly after @public"],
  ["/** @public @cancellable */ run() {}", "directly after @public"],
  ["/** @public admins */ static run() {}", "cannot be marked with @public admins"],
  ["/** @public */ title = ''; run() {}", "it is no method"],
  ["/** @public */ private run() {}", "it is private"],
  ["/** @public */ run(_: Outcome) {}", "it gets replies"],
  ["/** @public @task */ static run() {}", "it is a task"],
  ["/** @public */ static fetch(_: Request) {}", "[class.http]"],
  ["/** @public */ authorize() { return true; }", "only the platform calls it"],
  ["async authorize() { return true; }", "authorize cannot be async"],
  ["authorize(_: Access) {}", "authorize returns void"],
  ["authorize(cents: number) { return true; }", "the name authorize is reserved"],
  ["static authorize() { return true; }", "static authorize would never be asked"],
  ["#authorize() { return true; }", "#authorize would never be asked"],
  ["authorise(_: Access) { return true; }", "authorise would never be asked"],
  ["constructor(public owner = context.user.id) {}", "an initial value cannot use context.user"],
  ["owner = context.user.id; run() {}", "an initial value cannot use context.user"],
  ["run() { message<Probe>().#end(); } #end() {}", "write `private end`"],
  ["run() { return message<Probe>().end(); } private end() { return 1; }", "which runs later"],
  ["run() { message<Probe>().end(); } private end(_: Flow) {}", "remove `private`"],
  ['run() { message<Probe>("Porbe", "a").run(); }', 'names the class "Porbe", but its type Probe'],
  ['run(flow: Flow) { flow.call<Probe>("step", "Porbe", "a"); }', 'names the class "Porbe"'],
  ['run() { call<{ stop(): void }>("Probe", "a"); }', "it lacks stop"],
  ["a = [0]; /** @transient */ #b = new Set(this.a); run() {}", "#b would get the initial value"],
  [
    "a = 0; /** @transient */ #b: number; constructor() { this.#b = this.run(); } run() { return this.a; }",
    "#b would get the initial value of a",
  ],
  ["a = [0]; b = this.a; run() {}", "b would be stored with its own copy of a"],
  ["run( {}", "target/probe.ts:2: "],
])("the build rejects %s", (members, error) => {
  expect(() => read(members)).toThrow(error);
});

test("the class of a call is that of its type, or left to the deployment", () => {
  const options = {
    names: ["Probe", "Ticket", "Vip"],
    types: "export class Ticket { run() {} }\nexport class Vip extends Ticket {}",
  };
  const calling = (code) => read(`run() { ${code} }`, options).classes.Probe.calls;
  expect(() => calling('message<Ticket>("Probe", "a");')).toThrow('is that of "Ticket"');
  expect(() => calling('message<Vip>("Ticket", "a");')).toThrow('is that of "Vip"');
  expect(calling('message<Ticket>("Vip", "a"); call<{ run(): void }>("Ticket", "a");')).toBe(
    undefined,
  );
  expect(calling('call<{ run(): void }>("Tikcet", "a");')).toEqual(["Tikcet"]);
});

test("a helper can get a collection, or a property when it is used", () => {
  const types = "class Helper { constructor(readonly kept: unknown) {} }";
  const stateOf = (members) => read(`${members} run() {}`, { types }).classes.Probe.state;
  const late = "a = [0]; /** @transient */ #b = new Helper(() => this.a);";
  const map = "a = new FieldMap<number>(); /** @transient */ #b = new Helper(this.a);";
  expect(stateOf(late).mayHaveHelpers).toBe(true);
  expect(stateOf(map).mayHaveHelpers).toBe(true);
  expect(stateOf("a = [0]; get #b() { return new Helper(this.a); }").mayHaveHelpers).toBeFalsy();
  expect(() => stateOf("a = [0]; b = new Helper(this.a);")).toThrow("its own copy of a");
});

test("each class of the manifest must be exported", () => {
  expect(() => read("run() {}", { names: ["Probe", "Other"] })).toThrow("exports no class Other");
});

test("an exported class that the manifest lacks is reported, unless it has another use", () => {
  const types = `
    export class Base {}
    export class Forgotten extends Base { run() {} }
    export class Elsewhere { run() {} }
    export class Money { cents = 0; }
    export class Full extends MethodError {}`;
  const { unlisted } = read("run(_: Money) {}", { types, manifest: [{ name: "Elsewhere" }] });
  expect(unlisted).toEqual(["Forgotten"]);
});

test("the methods that the manifest names can be private, and a hook cannot be public", () => {
  const manifest = [{ socket: { on_connect: "let-in" }, schedule: [{ method: "tidy" }] }];
  const { classes } = read("private letIn() {} private tidy() {} private help() {}", { manifest });
  expect(Object.keys(classes.Probe.methods)).toEqual(["letIn", "tidy"]);
  expect(() => read("/** @public */ letIn() {}", { manifest })).toThrow("it is a hook");
});

test("the target of another class's trigger cannot be public", () => {
  const manifest = [{ name: "Other", trigger: [{ call: { class: "Probe", method: "run" } }] }];
  expect(() => read("/** @public */ run() {}", { manifest })).toThrow("a trigger calls it");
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
  const call = (className, name) => new Call(new Declaration(declared), className, name, []);
  expect(call("Order", "due").result('"1970-01-01T00:00:00Z"')).toEqual(new Date(0));
  expect(call("Other", "tags").result('["a"]')).toEqual(new Set(["a"]));
  expect(() => call("Other", "due")).toThrow("calls due with different types");
});

test("two declarations of a callee cannot give a parameter different names", () => {
  const declared = read(`run() {
    call<{ book(price: number, count: number): void }>("Order", "a");
    call<{ book(count: number, price: number): void }>("Order", "a");
  }`);
  const book = () => new Call(new Declaration(declared), "Order", "book", [1, 2]);
  expect(book).toThrow("parameter names");
});

test.each([
  ["constructor() { this.a = Date.now(); }", ["a"], []],
  ["constructor() { this.run(); }", ["a", "b"], []],
  ["constructor() { Object.assign(this, {}); }", ["a", "b"], []],
  ["c = { id: Math.random(), count: 0 };", ["c"], ["c/count"]],
  ["c = new Options();", ["c"], ["c/volume"]],
])("the build knows which initial values are computed: %s", (member, computed, constantMembers) => {
  const types = "class Options { volume = 5; id = Math.random(); }";
  const { state } = read(`a = 0; b = false; ${member} run() {}`, { types }).classes.Probe;
  expect(state).toMatchObject({ computed, constantMembers });
});

test.each(['"Probe"', "name"])(
  "a type for a call of %s keeps the order of an own method",
  (name) => {
    const source = (params) => `book(price: number, count: number) {}
    run(name: string) { call<{ book(${params}): void }>(${name}, "a"); }`;
    expect(() => read(source("count: number, price: number"))).toThrow("write book(price, count)");
    expect(() => read(source("price: number, count: number"))).not.toThrow();
  },
);

const published = (members, types) => {
  const { methods } = read(members, { types }).classes.Probe;
  return Object.entries(methods).map(([name, method]) => publishedSchema(name, method.types));
};
const closed = (properties, required) => ({
  type: "object",
  properties,
  required,
  additionalProperties: false,
});
const string = { type: "string" };

test("a schema has the names and descriptions of the source", () => {
  const members = `
    /**
     * @param inColumn - Where it goes.
     * @returns The new card.
     * @throws {Full} No room is left.
     * @throws {RangeError} A bug.
     * @throws {@link TypeError} Another one.
     */
    addCard(inColumn?: Column, size = 1): Card {}`;
  const types = `
    type Column = "TO_DO" | "DONE";
    class Full extends MethodError<{ limit: string }> {}
    /** A piece of work. */
    interface Card {
      /** Its author. */
      createdBy: string;
      parent?: Card;
    }`;
  const card = { $ref: "#/$defs/Card" };
  expect(published(members, types)[0]).toEqual({
    name: "addCard",
    params: [
      {
        name: "inColumn",
        required: false,
        schema: { $ref: "#/$defs/Column", description: "Where it goes." },
      },
      { name: "size", required: false, schema: { type: "number", default: 1 } },
    ],
    result: { ...card, description: "The new card." },
    error: { ...closed({ limit: string }, ["limit"]), description: "No room is left." },
    $defs: {
      Column: { type: "string", enum: ["DONE", "TO_DO"] },
      Card: {
        ...closed({ createdBy: { ...string, description: "Its author." }, parent: card }, [
          "createdBy",
        ]),
        description: "A piece of work.",
      },
    },
  });
});

test("a generic type keeps its name only with its default arguments", () => {
  const types = "interface Box<T = string> { value: T }; type Pair<T = string> = { left: T };";
  const members = "plain(a: Box, b: Pair) {} other(a: Box<number>, b: Pair<number>) {}";
  const names = published(members, types).map(({ $defs }) => Object.keys($defs ?? {}).toSorted());
  expect(names).toEqual([["Box", "Pair"], []]);
});

test("a schema spells out the JSON of each type", () => {
  const date = {
    $type: { ...string, const: "date-time" },
    $value: { ...string, format: "date-time" },
  };
  const schemas = {
    "string | Date": { anyOf: [string, closed(date, ["$type", "$value"])] },
    "{ a: string | undefined; b?: never }": closed({ a: string }, []),
    "Record<string, never>": closed({}, []),
    "Record<string, unknown>": { type: "object", additionalProperties: {} },
    "never[]": { type: "array", maxItems: 0 },
    "`v.${bigint}`": { ...string, pattern: "^v\\.-?[0-9]+$" },
    Uint8Array: { ...string, contentEncoding: "base64" },
    "T | null": {},
  };
  const methods = Object.keys(schemas).map((type, index) => `get${index}<T>(): ${type} {}`);
  expect(published(methods.join("\n")).map(({ result }) => result)).toEqual(Object.values(schemas));
});

test.each([
  ["remote", false],
  ["count", true],
  ["find", true],
  ["aggregate", true],
])("the component of a project that uses %s imports run-query: %s", async (name, queries) => {
  expect(await bundle(`export { ${name} } from "oprc-sdk";`, [])).toMatchObject({ queries });
});
