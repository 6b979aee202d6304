import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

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
import type { Untyped } from "./untyped.js";

let calls: unknown[][];
let answer: () => unknown;
let signature: string | undefined;

beforeEach(() => {
  calls = [];
  const record =
    <Result>(name: string) =>
    (...args: unknown[]) => {
      calls.push([name, ...args.map((arg) => (arg instanceof Uint8Array ? toText(arg) : arg))]);
      return answer() as Result;
    };
  answer = () => toBytes("");
  signature = undefined;
  setHost({
    context: { self: () => ({ class: "Order", id: "7" }) },
    tasks: { current: () => undefined },
    events: { emit: record("emit") },
    fields: { expire: record("expire") },
    messages: { send: record("send"), cancel: record("cancel") },
    objects: {
      invoke: record("invoke"),
      call: record("call"),
      signature: () => signature,
    },
  });
});

test("arguments and results are converted by the signature", () => {
  signature =
    "take-all: func(line: record { unit-price: u64, note: option<string> }, data: list<u8>) -> tuple<u64, variant { gone, left(u64) }>";
  answer = () => toBytes('[12345678901234567890,{"left":3}]');
  const result = remote<Untyped>("Stock", "apple").takeAll(
    { unitPrice: 5n, note: undefined },
    new Uint8Array([1]),
  );
  assert.deepEqual(result, [12345678901234567890n, { tag: "left", val: 3n }]);
  assert.deepEqual(calls, [
    [
      "invoke",
      { class: "Stock", id: "apple" },
      "take-all",
      '[{"unit-price":5,"note":null},"AQ=="]',
    ],
  ]);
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
  signature = "check: func(password: string)";
  assert.throws(() => remote<Untyped>("User", "ann").check(), /expected a string, found undefined/);
});

test("each integer type ends at its range", () => {
  for (const bits of [8n, 16n, 32n, 64n]) {
    for (const [kind, min] of [
      ["u", 0n],
      ["s", -(2n ** (bits - 1n))],
    ] as const) {
      signature = `put: func(count: ${kind}${bits})`;
      const max = min + 2n ** bits - 1n;
      for (const count of [min, max]) {
        remote<Untyped>("Stock", "apple").put(count);
        assert.equal(calls.pop()![3], `[${count}]`);
      }
      for (const count of [min - 1n, max + 1n, 0.5, "1"]) {
        assert.throws(() => remote<Untyped>("Stock", "apple").put(count), /put\(count\): expected/);
      }
    }
  }
  assert.deepEqual(calls, []);
});

test("without a signature, values are plain JSON", () => {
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
  signature = "take: func(count: u32) -> result<_, record { too-many: u32 }>";
  answer = thrown({ tag: "failed", val: '{"too-many":3}' });
  assert.throws(
    () => remote<Untyped>("Stock", "apple").take(3),
    (error) =>
      error instanceof CallError &&
      error.code === "function-error" &&
      (error.payload as Members).tooMany === 3,
  );
  answer = thrown({ tag: "problem", val: { code: "not-found", detail: "no such class" } });
  signature = undefined;
  assert.throws(
    () => functions<Untyped>("Prices").get(),
    /Prices.get: no such class \(not-found\)/,
  );
});

test("an error that a callee has passed on keeps its value, whatever the signature says", () => {
  for (const type of ["u64", "record { left: option<u32> }", "variant { gone }"]) {
    signature = `take: func() -> result<_, ${type}>`;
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
  signature = "put: func(a: option<f64>, b: option<record { json-text: string }>)";
  const stock = remote<Untyped>("Stock", "apple");
  stock.put(1);
  stock.put(1, null);
  stock.put(undefined, null);
  assert.deepEqual(
    calls.map((call) => call[3]),
    ["[1]", "[1,null]", '{"b":null}'],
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
