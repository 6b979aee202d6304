import assert from "node:assert/strict";
import { test } from "node:test";

import { PassedMethod } from "../src/passed.js";
import { misfit } from "../src/shape.js";
import { decodeStep, encodeStepValue, type StepType } from "../src/step_values.js";
import type { Schema } from "../src/values.js";

const number: Schema = { type: "number" };
const string: Schema = { type: "string" };
const line: Schema = {
  type: "object",
  properties: { count: number, note: string },
  required: ["count"],
};
const lines: Schema = {
  anyOf: [{ type: "null" }, { type: "array", items: { $ref: "#/$defs/line" } }],
};

test("a value can lack optional members, and have further ones", () => {
  assert.equal(misfit(lines, [{ count: 1, colour: "red" }], { line }), undefined);
  assert.equal(misfit(lines, null, { line }), undefined);
});

test("a misfit has the path to the difference", () => {
  const map: Schema = { type: "object", format: "map", additionalProperties: number };
  const cases: [Schema, unknown, string][] = [
    [lines, [{ count: 1 }, {}], "[1].count: expected number, found undefined"],
    [lines, 3, ": 3 has none of the types of the union"],
    [map, new Map([["a", "1"]]), '[0][1]: expected number, found "1"'],
    [{ type: "object", additionalProperties: string }, { a: 1 }, ".a: expected string, found 1"],
    [{ type: "string", format: "date-time" }, "today", ': expected date-time, found "today"'],
    [{ type: "array", minItems: 3 }, [1, 2], ": its type cannot have 2 items"],
  ];
  for (const [schema, value, problem] of cases) {
    assert.equal(misfit(schema, value, { line }), problem);
  }
});

test("a recorded result is not converted to the new type of its method", () => {
  const result: Schema = { type: "array", items: number };
  const method = new PassedMethod({ params: [], result, $defs: {} }, {}, true);
  assert.throws(() => method.resultOf('["12"]'), /expected number, found "12"/);
});

test("a large value is checked once its type has changed", () => {
  const value = Array.from({ length: 100 }, (_, count) => ({ count, at: new Date(count) }));
  const first: StepType = { schema: lines, definitions: { line }, digest: "first" };
  const text = encodeStepValue(value, first);
  assert.deepEqual(decodeStep(text, first), value);
  assert.deepEqual(decodeStep(text, { ...first, digest: "compatible" }), value);
  const other: StepType = { schema: lines, definitions: { line: string }, digest: "other" };
  assert.throws(() => decodeStep(text, other), /value\[0\]: expected string/);
});

test("a value that never had its static type is replayed until that type changes", () => {
  const first: StepType = { schema: string, definitions: {}, digest: "first" };
  const second: StepType = { schema: number, definitions: {}, digest: "second" };
  const text = encodeStepValue(undefined, first);
  assert.equal(decodeStep(text, first), undefined);
  assert.throws(() => decodeStep(text, second), /expected number, found undefined/);
});
