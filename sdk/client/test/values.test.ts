// Values by the schemas, and with the generated types, of the generator's class with every type.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test, type TestContext } from "node:test";

import type { Card, Classes } from "../../../cli/src/client_code/expected/every_type.js";
import { parse } from "../src/json.js";
import { withPartsOf } from "../src/patch.js";
import type { Schema } from "../src/protocol.js";
import { Decoder, Encoder, fingerprint } from "../src/values.js";
import { setUp } from "./gateway.js";

const EXPECTED = new URL("../../../cli/src/client_code/expected/", import.meta.url);
const TIME = "2027-01-02T03:04:05.678Z";
const dueAt = new Date(TIME);

const read = (name: string) => readFileSync(new URL(name, EXPECTED), "utf8").trim();

async function everyType(context: TestContext) {
  const { gateway, app, answer } = await setUp<Classes>(context);
  gateway.description = JSON.parse(read("every_type.json"));
  const { putCard } = app["Every-type"]("a");
  const received = (json: string) => answer(putCard({ dueAt }), `"result":${json}`);
  const sent = async (...args: Parameters<typeof putCard>) => {
    const result = putCard(...args);
    const { text, reply } = await gateway.next("call");
    reply({ result: { dueAt } });
    await result;
    return /"payload":(.*)\},"idempotency_key"/.exec(text)![1];
  };
  return { putCard, answer, received, sent };
}

test("a result is sent back as it came", async (t) => {
  const { received, sent } = await everyType(t);
  for (const json of read("cards.jsonl").split("\n")) {
    assert.equal(await sent(await received(json)), `{"card":${json}}`);
  }
});

test("a result has native values", async (t) => {
  const { received } = await everyType(t);
  const card = await received(`{
    "dueAt": "${TIME}", "note": "${TIME}", "votes": { "ann": 1 }, "labels": ["a"],
    "weight": 100000000000000000000, "owner": { "id": "a", "since": "${TIME}" },
    "parent": { "dueAt": "${TIME}", "owner": { "$type": "bytes", "$value": "AP8=" } }
  }`);
  assert.deepEqual(card, {
    dueAt,
    note: TIME,
    votes: new Map([["ann", 1n]]),
    labels: new Set(["a"]),
    weight: 1e20,
    owner: { id: "a", since: dueAt },
    parent: { dueAt, owner: new Uint8Array([0, 255]) },
  } satisfies Card);
});

test("a decimal is a string with all its digits, and a float stays a number", async (t) => {
  const { received, sent } = await everyType(t);
  for (const price of ["12345678901234567890.10", "9.00", "9.25", "7", "1E+3", "1E-7"]) {
    const card = await received(`{"dueAt":"${TIME}","price":${price},"weight":1.0,"extra":[2.50]}`);
    assert.deepEqual(card, { dueAt, price, weight: 1, extra: [2.5] } satisfies Card);
    assert.equal(await sent({ dueAt, price }), `{"card":{"dueAt":"${TIME}","price":${price}}}`);
  }
});

test("a live result changes if only the last digit of a decimal does", () => {
  const resultOf = (digit: number) => parse(`[{"price":1.0000000000000000000${digit}}]`);
  const old = resultOf(1);
  assert.equal(withPartsOf(old, resultOf(1)), old);
  assert.deepEqual(withPartsOf(old, resultOf(2)), resultOf(2));
});

test("null is sent, and an undeclared member is not", async (t) => {
  const { sent } = await everyType(t);
  const card = { dueAt, isSelected: true, note: undefined };
  assert.equal(await sent(card, null), `{"card":{"dueAt":"${TIME}"},"__proto__":null}`);
});

test("an argument without JSON is rejected with its path", async (t) => {
  const { putCard } = await everyType(t);
  const cycle: Card = { dueAt };
  cycle.parent = cycle;
  for (const [card, detail] of [
    [{ dueAt: new Date(NaN) }, /card\.dueAt/],
    [{ dueAt, weight: NaN }, /card\.weight.*NaN/],
    [{ dueAt, extra: [Promise.resolve()] }, /card\.extra\.0.*Promise/],
    [{ dueAt, price: "1,5" }, /card\.price.*decimal/],
    [cycle, /contains itself/],
  ] as const) {
    await assert.rejects(putCard(card), { code: "invalid", detail, mayHaveTakenEffect: false });
  }
});

test("a result of another type is an error", async (t) => {
  const { received } = await everyType(t);
  const expected = { code: "unexpected-response", mayHaveTakenEffect: true };
  await assert.rejects(received(`{"dueAt":7}`), expected);
});

test("only an error of the declared type is converted", async (t) => {
  const { putCard, answer } = await everyType(t);
  const failWith = (error: unknown) =>
    answer(putCard({ dueAt }), { error: { code: "function-error", error } });
  await assert.rejects(failWith({ lockedUntil: TIME }), { payload: { lockedUntil: dueAt } });
  await assert.rejects(failWith("sold out"), { payload: "sold out", message: "sold out" });
  const untyped = answer(putCard({ dueAt }), '"error":{"code":"function-error","error":[1.50]}');
  await assert.rejects(untyped, { payload: [1.5] });
});

test("classes with the same members are told apart by their names", () => {
  const $value: Schema = { type: "object", properties: { name: {} }, additionalProperties: false };
  const anyOf = ["Cat", "Dog"].map((tag) => ({ properties: { $type: { const: tag }, $value } }));
  const encode = (pet: unknown) => new Encoder().part("pet", { anyOf }, pet);
  class Dog {
    name = "Rex";
  }

  const json = { $type: "Dog", $value: { name: "Rex" } };
  assert.deepEqual(encode(new Dog()), json);
  assert.deepEqual(encode(new Decoder().part("pet", { anyOf }, json)), json);
  assert.throws(() => encode({ name: "Rex" }), { reason: /\$type with "Cat" or "Dog"/ });
});

test("different arguments have different fingerprints", () => {
  const values = [1, 1n, "1", null, undefined, dueAt, TIME, [1], new Set([1]), new Uint8Array([1])];
  assert.equal(new Set(values.map((value) => fingerprint([{ value }]))).size, values.length);
});

test("a date keeps its tag where a schema also accepts it without", () => {
  const $value: Schema = { type: "string", format: "date-time" };
  const tagged = { properties: { $type: { const: "date-time" }, $value } };
  const json = new Encoder().part("at", { anyOf: [{ type: "string" }, $value, tagged] }, dueAt);
  assert.deepEqual(json, { $type: "date-time", $value: TIME });
});
