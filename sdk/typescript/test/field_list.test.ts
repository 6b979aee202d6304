import assert from "node:assert/strict";
import { test } from "node:test";

import type { FieldStore } from "../src/imports.js";
import { FieldList } from "../src/index.js";
import { StateModel } from "../src/state.js";
import { memoryFields } from "./memory_fields.js";

class Worker {
  queue = new FieldList();
}

const storedList = (fields: FieldStore) =>
  new StateModel(Worker, { properties: { "queue/#": { type: "string" } } }).begin(fields).instance
    .queue as FieldList<unknown>;

// The SDKs for Rust and Python have the same test.
test("a list has the layout of all languages", () => {
  const fields = memoryFields();
  const stored = () => Object.entries(fields.texts()).map((entry) => entry.join("="));
  const queue = storedList(fields);
  assert.deepEqual([queue.push("b"), queue.unshift("a")], [1, 2]);
  assert.deepEqual(stored(), ['queue/-1="a"', 'queue/0="b"', "queue/bounds=[-1,1]"]);
  assert.deepEqual(
    [queue.pop(), queue.shift(), queue.pop(), queue.shift()],
    ["b", "a", undefined, undefined],
  );
  assert.deepEqual([queue.length, stored()], [0, []]);
});

test("indexes begin at the first element, and negative ones at the end", () => {
  const list = new FieldList();
  for (const letter of "lkjihgfedcba") list.unshift(letter);
  list.set(11, "z");
  assert.equal([...list].join(""), "abcdefghijkz");
  assert.deepEqual(
    [0, 11, 12, -12, -13].map((index) => list.at(index)),
    ["a", "z", undefined, "a", undefined],
  );
  for (const index of [12, -13, 0.5]) assert.throws(() => list.set(index, "x"), RangeError);
});

test("a value that cannot be stored leaves the list unchanged", () => {
  const list = storedList(memoryFields());
  assert.throws(() => list.push(new Date()), TypeError);
  assert.throws(() => list.unshift(undefined), TypeError);
  assert.equal(list.length, 0);
});

test("a loop skips the elements that it has removed", () => {
  const list = new FieldList();
  for (const value of [null, 2, 3]) list.push(value);
  assert.deepEqual(
    Array.from(list, (value) => [value, list.pop()]),
    [
      [null, 3],
      [2, 2],
    ],
  );
});

test("a slice is that of an array, and reads only its elements", () => {
  const fields = memoryFields();
  const list = storedList(fields);
  const array = [..."abcdefg"];
  for (const letter of array.toReversed()) list.unshift(letter);
  for (const start of [undefined, -9, -2, 0, 1.5, 3, 9, NaN]) {
    for (const end of [undefined, -9, -1, 0, 5, 9]) {
      assert.deepEqual(list.slice(start, end), array.slice(start, end), `${start}, ${end}`);
    }
  }
  fields.read.length = 0;
  list.slice(-2);
  assert.deepEqual(fields.read, ["queue/bounds", "queue/-2", "queue/-1"]);
});
