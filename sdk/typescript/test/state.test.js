import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { FieldMap, MethodError, remote } from "../src/index.js";
import { memoryFields } from "../src/field_map.js";
import { setHost } from "../src/host.js";
import { toBytes, toText } from "../src/json.js";
import { QueuedPromise } from "../src/promise.js";
import { run } from "../src/run.js";

class Cart {
  owner = "";
  total = 0n;
  lines = [];
  note;
  stock = new FieldMap();

  add(sku, price) {
    this.lines.push({ sku });
    this.total += price;
    this.stock.set(sku, 1);
    return this.total;
  }
  lend() {
    this.owner = "bob";
    remote("Wallet", "bob").deposit();
    this.owner = "";
  }
  fail() {
    this.owner = "bob";
    throw new MethodError({ tag: "closed" });
  }
  set(name, value) {
    this[name] = value;
  }
  read(name) {
    return this[name];
  }
  later(owner) {
    return QueuedPromise.resolve().then(() => {
      this.owner = owner;
      if (owner === "") throw new MethodError({ tag: "empty" });
      return 1;
    });
  }
}

let fields;
let writes;
let self;
const call = (method, ...args) => run(Cart, method, args);
const stored = (key) => fields.get(key) && toText(fields.get(key));

beforeEach(() => {
  const memory = memoryFields();
  writes = [];
  fields = { ...memory, set: (key, value) => (writes.push(key), memory.set(key, value)) };
  self = { class: "Cart", id: "a" };
  setHost({ fields, context: { self: () => self } });
});

test("changed properties are stored as JSON", () => {
  assert.equal(call("add", "apple", 2n ** 60n), 2n ** 60n);
  assert.equal(call("add", "pear", 1n), 2n ** 60n + 1n);
  assert.equal(stored("total"), "1152921504606846977");
  assert.equal(stored("lines"), '[{"sku":"apple"},{"sku":"pear"}]');
  assert.equal(stored("stock/apple"), "1");
  assert.equal(stored("owner"), undefined);
});

test("changed properties are stored before a call, and again after it", () => {
  const invoke = () => (writes.push("call"), new Uint8Array());
  setHost({ fields, context: { self: () => self }, objects: { invoke } });
  call("lend");
  assert.deepEqual(writes, ["owner", "call", "owner"]);
  assert.equal(stored("owner"), '""');
});

test("unchanged properties are not written", () => {
  call("set", "owner", "ann");
  assert.deepEqual(writes, ["owner"]);
  assert.equal(call("read", "owner"), "ann");
  call("set", "owner", "ann");
  assert.deepEqual(writes, ["owner"]);
});

test("an undefined property has no field", () => {
  call("set", "note", "hello");
  assert.equal(stored("note"), '"hello"');
  call("set", "note", undefined);
  assert.equal(stored("note"), undefined);
});

test("a method that throws stores nothing", () => {
  assert.throws(() => call("fail"), (thrown) => thrown.tag === "closed");
  assert.deepEqual(writes, []);
});

test("values that JSON changes are rejected", () => {
  for (const value of [new Map(), new Date(), NaN, 1n, [() => 1], { a: new Set() }]) {
    assert.throws(() => call("set", "owner", value), /^TypeError: owner: /);
  }
  assert.throws(() => call("set", "ownr", "ann"), /ownr/);
  assert.deepEqual(writes, []);
});

test("an async method stores its changes when its promise is fulfilled", () => {
  assert.equal(call("later", "ann"), 1);
  assert.throws(() => call("later", ""), (thrown) => thrown.tag === "empty");
  assert.equal(stored("owner"), '"ann"');
});

test("an absent option is undefined", () => {
  call("set", "lines", [{ sku: null }]);
  assert.equal(stored("lines"), "[{}]");
});

test("a function runs without fields", () => {
  self = undefined;
  fields.getMany = () => assert.fail("a function has no fields");
  assert.equal(call("read", "owner"), "");
});

test("a map lists its entries over several pages", () => {
  const map = new FieldMap();
  for (let index = 0; index < 250; index++) map.set(`k${String(index).padStart(3, "0")}`, { index });
  assert.equal([...map].length, 250);
  assert.deepEqual([...map.keys("k24")].length, 10);
  assert.deepEqual([...map.values("k249")], [{ index: 249 }]);
  assert.equal(map.delete("k000"), true);
  assert.equal(map.delete("k000"), false);
  assert.equal(map.has("k000"), false);
  assert.equal(map.get("k000"), undefined);
});

test("a map has only the fields with its name", () => {
  fields.set("stock2", toBytes("1"));
  fields.set("stocks/apple", toBytes("1"));
  call("add", "pear", 1n);
  assert.deepEqual([...call("read", "stock").keys()], ["pear"]);
});
