import assert from "node:assert/strict";
import { test } from "node:test";

import { Codec, type Schema } from "../src/values.js";

class User {
  id = "a";
  secret = "s";

  get name() {
    return "Ann";
  }
}

const codec = Codec.forPassing({}, { User });
const text: Schema = { type: "string" };
const object = (properties: Record<string, Schema>): Schema => ({
  type: "object",
  properties,
  required: Object.keys(properties),
});
const short = object({ id: text });
const long = object({ id: text, name: text });

test("an instance is passed with the members of an interface, also from getters", () => {
  assert.deepEqual(codec.encode({ type: "array", items: long }, [new User()]), [
    { id: "a", name: "Ann" },
  ]);
  assert.throws(() => codec.encode(object({}), new Map()), /expected object/);
});

test("a union passes the type that keeps most members, in any order", () => {
  const lists = [short, long].map((items): Schema => ({ type: "array", items }));
  const users = [{ id: "a", name: "Ann", secret: "s" }];
  for (const anyOf of [lists, lists.toReversed()]) {
    assert.deepEqual(codec.encode({ anyOf }, users), [{ id: "a", name: "Ann" }]);
    assert.deepEqual(codec.decode({ anyOf }, users), [{ id: "a", name: "Ann" }]);
  }
});

test("a union does not drop a member because it is NaN", () => {
  const anyOf = [short, object({ id: text, mean: { type: "number" } })];
  assert.throws(() => codec.encode({ anyOf }, { id: "a", mean: NaN }), /mean: expected number/);
});

test("a union does not drop a member because it is an instance of a subclass", () => {
  class Admin extends User {}
  const anyOf = [short, object({ id: text, owner: { ...short, class: "User" } })];
  const value = { id: "a", owner: new Admin() };
  assert.throws(() => codec.encode({ anyOf }, value), /owner: expected User/);
});

test("an instance keeps its class in a union that has it", () => {
  const anyOf = [long, { ...short, class: "User" }];
  assert.deepEqual(codec.encode({ anyOf }, new User()), { $type: "User", $value: { id: "a" } });
});

test("an object that only looks like a tag is an ordinary argument", () => {
  const json = { $type: "mine", $value: "a" };
  const union: Schema = { anyOf: [text, { type: "object", additionalProperties: text }] };
  for (const schema of [{}, union]) assert.deepEqual(codec.decode(schema, json), json);
  assert.deepEqual(codec.encode(union, json), json);
});
