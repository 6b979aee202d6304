import assert from "node:assert/strict";
import { test } from "node:test";

import { outcomeConverter } from "../src/outcome.js";
import { Codec, type Schema } from "../src/values.js";

const line: Schema = {
  type: "object",
  properties: { unitPrice: { type: "integer", format: "bigint" }, note: { type: "string" } },
  required: ["unitPrice"],
};
const { encode, decode } = outcomeConverter(Codec.forReplies(), line);

test("a reply can have the record of a class in another language", () => {
  assert.deepEqual(decode({ key: "k", value: { "unit-price": 5, note: null, cost: 3 } }), {
    key: "k",
    ok: true,
    value: { unitPrice: 5n },
  });
});

test("a reply without the declared value is rejected", () => {
  assert.throws(() => decode({ key: "k" }), /\.value: expected object, found undefined/);
  assert.throws(
    () => decode({ key: "k", value: { price: 5 } }),
    /\.value\.unitPrice: it is missing/,
  );
});

test("a test can pass an outcome to a method", () => {
  const failure = {
    key: "k",
    ok: false,
    code: "function-error",
    detail: "refused",
    error: new Date(0),
  };
  for (const outcome of [failure, { key: "k", ok: true, value: { unitPrice: 5n } }]) {
    assert.deepEqual(decode(encode(outcome)), outcome);
  }
});
