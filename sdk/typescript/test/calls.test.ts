import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { setDeclaration } from "../src/calls.js";
import { Declaration } from "../src/declaration.js";
import type { InvokeError } from "../src/imports.js";
import {
  CallError,
  MethodError,
  cancelTimer,
  emit,
  expire,
  functions,
  message,
  remote,
  timer,
} from "../src/index.js";
import { setHost } from "../src/host.js";
import { toBytes, toText, type Members } from "../src/json.js";
import type { MethodTypes } from "../src/passed.js";
import type { Schema } from "../src/values.js";
import type { Untyped } from "./untyped.js";

let calls: unknown[][];
let answer: () => unknown;

beforeEach(() => {
  calls = [];
  const recorded =
    <Result>(name: string) =>
    (...args: unknown[]) => {
      calls.push([name, ...args.map((arg) => (arg instanceof Uint8Array ? toText(arg) : arg))]);
      return answer() as Result;
    };
  answer = () => toBytes("");
  setDeclaration(new Declaration(), {});
  setHost({
    context: { self: () => ({ class: "Order", id: "7" }) },
    tasks: { current: () => undefined },
    events: { emit: recorded("emit") },
    fields: { expire: recorded("expire") },
    messages: { send: recorded("send"), cancel: recorded("cancel") },
    objects: {
      invoke: recorded("invoke"),
      call: recorded("call"),
    },
  });
});

const number: Schema = { type: "number" };
const string: Schema = { type: "string" };
const bigint: Schema = { type: "integer", format: "bigint" };
const record = (properties: Record<string, Schema>, required: string[]): Schema => ({
  type: "object",
  properties,
  required,
});

/** Declares the types with which the source calls a method of `Stock`. */
function declare(name: string, ...types: Partial<MethodTypes>[]): void {
  const complete = types.map((it) => ({ params: [], $defs: {}, ...it }));
  setDeclaration(new Declaration({ callees: { Stock: { [name]: complete } } }), {});
}

test("arguments and results are converted by their declared types", () => {
  const line = record({ unitPrice: bigint, lastNote: string }, ["unitPrice"]);
  const params = [
    { name: "line", schema: line },
    { name: "data", schema: { type: "string", format: "bytes" } as const },
  ];
  declare("takeAll", { params, result: line });
  answer = () => toBytes('{"unit-price":12345678901234567890,"last-note":null}');
  const result = remote<Untyped>("Stock", "apple").takeAll(
    { unitPrice: 5n, margin: 1 },
    new Uint8Array([1]),
  );
  assert.deepEqual(result, { unitPrice: 12345678901234567890n });
  assert.deepEqual(calls, [
    [
      "invoke",
      { class: "Stock", id: "apple" },
      "take-all",
      '{"line":{"unitPrice":5},"data":"AQ=="}',
    ],
  ]);
});

test("a member in the spelling of another language is not lost", () => {
  const spellings = ["lastNote", "last_note", "last-note"];
  for (const declared of spellings) {
    const optional = record({ id: number, [declared]: string }, ["id"]);
    const required = record({ id: number, [declared]: string }, ["id", declared]);
    for (const result of [optional, { anyOf: [record({ id: number }, ["id"]), required] }]) {
      declare("get", { result, error: result });
      for (const given of spellings) {
        const [text, expected] = [`{"id":1,"${given}":"a"}`, { id: 1, [declared]: "a" }];
        answer = () => toBytes(text);
        assert.deepEqual(remote<Untyped>("Stock", "apple").get(), expected);
        answer = () => {
          throw Object.assign(new Error("host"), { payload: { tag: "failed", val: text } });
        };
        assert.throws(() => remote<Untyped>("Stock", "apple").get(), { payload: expected });
      }
    }
  }

  declare("get", { result: record({ lastNote: string }, []) });
  answer = () => toBytes('{"last-note":"a","last_note":"b"}');
  assert.throws(() => remote<Untyped>("Stock", "apple").get(), /two spellings/);
});

test("a long integer is not rounded in a member or in any", () => {
  answer = () => toBytes('{"id":18446744073709551615}');
  declare("get", { result: record({ id: number }, ["id"]) });
  assert.throws(() => remote<Untyped>("Stock", "apple").get(), /id: expected number/);
  declare("get", { result: {} });
  assert.deepEqual(remote<Untyped>("Stock", "apple").get(), { id: 2n ** 64n - 1n });
});

test("a method with a destructured parameter gets its arguments by position", () => {
  declare("put", { params: [{ name: "arg1", schema: record({ id: number }, ["id"]) }] });
  remote<Untyped>("Stock", "apple").put({ id: 1 });
  assert.equal(calls[0][3], '[{"id":1}]');
});

test("a variant of WIT keeps its case if the payload is none", () => {
  const anyOf = [record({ radius: number }, ["radius"]), record({ lastNote: string }, [])];
  declare("get", { result: { anyOf } });
  answer = () => toBytes('{"last-note":null}');
  assert.deepEqual(remote<Untyped>("Stock", "apple").get(), { lastNote: undefined });
});

test("a result that does not have its declared type is an error", () => {
  declare("count", { result: number });
  for (const text of ["9007199254740993", '"1"', ""]) {
    answer = () => toBytes(text);
    assert.throws(() => remote<Untyped>("Stock", "apple").count(), /the result of count: expected/);
  }
});

test("of several plain declarations, the one that keeps most converts the result", () => {
  const name = record({ name: string }, ["name"]);
  const both = record({ name: string, unitPrice: number }, ["name", "unitPrice"]);
  declare("get", {}, { result: name }, { result: both });
  answer = () => toBytes('{"name":"a","unit-price":1}');
  assert.deepEqual(remote<Untyped>("Stock", "apple").get(), { name: "a", unitPrice: 1 });
});

test("an id or key that is no string does not reach the host", () => {
  for (const wrong of [undefined, 5, "\ud800"] as string[]) {
    assert.throws(() => remote<Untyped>("Stock", wrong).clear(), /the id of Stock must be/);
    assert.throws(() => message<Untyped>("Stock", wrong).clear(), /the id of Stock must be/);
    assert.throws(() => timer<Untyped>(wrong, { delay: 1 }).clear(), /a key must be/);
    assert.throws(() => cancelTimer(wrong), /a key must be/);
  }
  assert.deepEqual(calls, []);
});

test("a missing string is reported as such", () => {
  declare("check", { params: [{ name: "password", schema: string }] });
  const stock = remote<Untyped>("Stock", "apple");
  assert.throws(() => stock.check(), /check\(password\): expected string, found undefined/);
  assert.throws(() => stock.check("\ud800"), /without lone surrogates/);
});

test("without declared types, values are plain JSON", () => {
  answer = () =>
    toBytes(
      '{"unit-price":12345678901234567890,"name":"1234567890123456789","ratio":0.12345678901234567}',
    );
  const result = remote<Untyped>("Stock", "apple").takeAll({ unitPrice: 5n, note: undefined });
  assert.deepEqual(result, {
    "unit-price": 12345678901234567890n,
    name: "1234567890123456789",
    ratio: Number("0.12345678901234567"),
  });
  assert.deepEqual(calls, [
    ["invoke", { class: "Stock", id: "apple" }, "take-all", '[{"unitPrice":5}]'],
  ]);
});

test("strings in results are unchanged", () => {
  for (const text of ["\0", "\0\0", "\x001", 'a "12345678901234567890" b', "\\"]) {
    answer = () => toBytes(JSON.stringify(text));
    assert.equal(functions<Untyped>("Texts").get(), text);
  }
});

test("the time of a field is in whole milliseconds", () => {
  expire("token", 1500.2);
  expire("stock/apple", undefined);
  assert.deepEqual(calls, [
    ["expire", "token", 1501n],
    ["expire", "stock/apple", undefined],
  ]);
});

test("a method without a result returns undefined", () => {
  assert.equal(remote<Untyped>("Stock", "apple").clear(), undefined);
});

test("errors of a call have a code", () => {
  const thrown = (payload: InvokeError) => () => {
    throw Object.assign(new Error("host"), { payload });
  };
  const params = [{ name: "count", schema: number }];
  declare("take", { params, error: record({ tooMany: number }, ["tooMany"]) });
  answer = thrown({ tag: "failed", val: '{"too-many":3}' });
  assert.throws(
    () => remote<Untyped>("Stock", "apple").take(3),
    (error) =>
      error instanceof CallError &&
      error.code === "function-error" &&
      (error.payload as Members).tooMany === 3,
  );
  answer = thrown({ tag: "problem", val: { code: "not-found", detail: "no such class" } });
  assert.throws(
    () => functions<Untyped>("Prices").get(),
    /Prices.get: no such class \(not-found\)/,
  );
});

test("an error that a callee has passed on keeps its value, whatever its declared type", () => {
  for (const error of [bigint, record({ left: number }, []), { ...string, const: "gone" }]) {
    declare("take", { error });
    for (const payload of ["12", { left: 1, of: 2 }]) {
      answer = () => {
        throw Object.assign(new Error("host"), {
          payload: { tag: "failed", val: JSON.stringify(payload) },
        });
      };
      assert.throws(() => remote<Untyped>("Stock", "apple").take(), { payload });
    }
  }
});

test("an argument that is undefined is left out, and null is passed", () => {
  const params = [
    { name: "a", schema: number, isOptional: true },
    { name: "b", schema: {}, isOptional: true },
  ];
  declare("put", { params });
  const stock = remote<Untyped>("Stock", "apple");
  stock.put(1);
  stock.put(1, null);
  stock.put(undefined, null);
  assert.deepEqual(
    calls.map((call) => call[3]),
    ['{"a":1}', '{"a":1,"b":null}', '{"b":null}'],
  );
});

test("messages and timers have a due time", () => {
  message<Untyped>("Stock", "apple").release(3);
  message<Untyped>("Stock", "apple", { at: new Date(5) }).release();
  timer<Untyped>("expiry", { delay: 1.5 }).expire();
  answer = () => true;
  assert.equal(cancelTimer("expiry"), true);
  const stock = { class: "Stock", id: "apple" };
  assert.deepEqual(calls, [
    ["send", stock, "release", "[3]", { due: { tag: "now" }, key: undefined }],
    ["send", stock, "release", "[]", { due: { tag: "at", val: 5n }, key: undefined }],
    [
      "send",
      { class: "Order", id: "7" },
      "expire",
      "[]",
      { due: { tag: "delay", val: 2n }, key: "expiry" },
    ],
    ["cancel", "expiry"],
  ]);
});

test("events are JSON", () => {
  emit("paid", { amount: 5 });
  assert.deepEqual(calls, [["emit", "paid", '{"amount":5}']]);
});

test("an error shows its payload", () => {
  assert.equal(new MethodError("closed").message, "closed");
  assert.equal(
    new MethodError({ tag: "too-many", val: 3n }).message,
    '{"tag":"too-many","val":"3"}',
  );
});
