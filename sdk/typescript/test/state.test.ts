import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { setHost } from "../src/host.js";
import type { ObjectRef } from "../src/imports.js";
import { FieldList, FieldMap, MethodError, remote } from "../src/index.js";
import { PassedMethod } from "../src/passed.js";
import { exportOf } from "../src/run.js";
import { complete } from "../src/runtime/without_promises.js";
import { StateModel, type StateSchema, type StoredState } from "../src/state.js";
import type { Schema } from "../src/values.js";
import { memoryFields, type MemoryFields } from "./memory_fields.js";
import type { Untyped } from "./untyped.js";

class Cart {
  owner = "";
  voucher: string | undefined = "WELCOME";
  options = { volume: 5 };
  stock = new FieldMap<{ count: number }>();
  basket = new FieldList<string>();
  archive = new FieldList<string>();

  /** Runs the code of a test as a method. */
  method(): unknown {
    return body(this);
  }
}

const TEXT: Schema = { type: "string" };
const NUMBER: Schema = { type: "number" };
const record = (properties: Record<string, Schema>): Schema => ({
  type: "object",
  properties,
  required: Object.keys(properties),
});
const SCHEMA: StateSchema = {
  properties: {
    owner: TEXT,
    voucher: { anyOf: [TEXT, { type: "null", format: "undefined" }] },
    options: record({ volume: NUMBER }),
    "stock/*": record({ count: NUMBER }),
    "basket/#": TEXT,
    "archive/#": TEXT,
  },
};
const INITIAL = { options: '{"volume":5}', owner: '""', voucher: '"WELCOME"' };

let fields: MemoryFields;
let self: ObjectRef | undefined;
let body: (cart: Cart) => unknown;

function call(code: (cart: Cart) => unknown, result?: Schema): unknown {
  const runtime = { complete, fail: (error: Error) => assert.fail(error) };
  const invoke = () => (fields.written.push("call"), new Uint8Array());
  setHost({
    fields,
    context: { self: () => self },
    runtime,
    objects: { invoke },
  });
  let returned;
  body = (cart) => (returned = code(cart));
  const model = new StateModel(Cart, SCHEMA);
  model.prepare(fields);
  const types = new PassedMethod({ params: [], result, $defs: {} }, {}, false);
  const checked = exportOf(model, "method", types, {})();
  return result ? checked : returned;
}

beforeEach(() => {
  fields = memoryFields();
  self = { class: "Cart", id: "a" };
});

test("the first write stores the initial values, and reading stores nothing", () => {
  assert.equal(
    call((cart) => cart.voucher),
    "WELCOME",
  );
  assert.deepEqual(fields.texts(), {});
  call((cart) => (cart.owner = ""));
  assert.deepEqual(fields.texts(), INITIAL);
  fields = memoryFields();
  call((cart) => cart.stock.set("apple", { count: 1 }));
  assert.deepEqual(fields.texts(), { ...INITIAL, "stock/apple": '{"count":1}' });
});

test("later only changed properties are written", () => {
  call((cart) => (cart.owner = "ann"));
  fields.written.length = 0;
  call((cart) => (cart.owner = "ann"));
  call((cart) => cart.options.volume++);
  assert.deepEqual([fields.written, fields.texts().options], [["options"], '{"volume":6}']);
});

test("an assignment ends the expiry of the old value, and a change inside it does not", () => {
  call((cart) => void cart.stock.set("apple", { count: 1 }));
  call((cart) => {
    cart.options.volume++;
    cart.stock.get("apple")!.count++;
  });
  assert.deepEqual(fields.timed, []);
  call((cart) => {
    cart.owner = "ann";
    cart.stock.set("apple", cart.stock.get("apple")!);
  });
  assert.deepEqual(fields.timed, ["stock/apple", "owner"]);
});

test("a number keeps its expiry only if the method has read the old number", () => {
  const counted = Object.assign(fields, { writes: 0 });
  const endedBy = (code: (map: FieldMap<number | string>) => unknown) => {
    fields.setText("seats/a", "1");
    fields.setText("seats/b", '"ann"');
    fields.timed.length = 0;
    const map = new FieldMap<number | string>();
    const type = new StateModel(Cart, { properties: {} }).typeOf("seats/*");
    FieldMap.attach(map, counted, "seats/", type);
    code(map);
    return fields.timed;
  };
  call(() => {});
  assert.deepEqual(
    endedBy((map) => map.has("a") && map.set("a", 7)),
    ["seats/a"],
  );
  assert.deepEqual(
    endedBy((map) => map.get("b") && map.set("b", 7)),
    ["seats/b"],
  );
  assert.deepEqual(
    endedBy((map) => map.set("a", Number(map.get("a")) + 1)),
    [],
  );
  assert.deepEqual(
    endedBy((map) => map.set("a", Number([...map.values()][0]) + 1)),
    [],
  );
});

test("only the fields that a method uses are read", () => {
  call((cart) => (cart.owner = "ann"));
  fields.read.length = 0;
  call((cart) => (cart.owner += cart.owner));
  assert.deepEqual(fields.read, ["owner"]);
  assert.equal(
    call((cart) => ({ ...cart }).owner),
    "annann",
  );
});

test("reading what another writer has spelled differently writes nothing", () => {
  fields.setText("options", '{"volume":1e3}');
  fields.setText("stock/apple", '{ "count": 1.0 }');
  fields.written.length = 0;
  assert.equal(
    call((cart) => cart.options.volume + cart.stock.get("apple")!.count),
    1001,
  );
  assert.deepEqual(fields.written, []);
});

test("an assigned object replaces one that cannot be read", () => {
  fields.setText("options", '{"volume":"loud"}');
  call((cart) => (cart.options = { volume: 1 }));
  assert.equal(fields.texts().options, '{"volume":1}');
});

test("a deleted property is stored as undefined", () => {
  call((cart) => (cart.voucher = "SALE"));
  call((cart) => delete (cart as Partial<Cart>).voucher);
  assert.equal(fields.texts().voucher, "null");
});

test("computed initial values are the same in each read", () => {
  class Ticket {
    id = crypto.randomUUID();
    link = `/${this.id}`;
    draw = { seed: Math.random() };
    status = "open";
  }
  const model = new StateModel(Ticket, {
    properties: { id: TEXT, link: TEXT, draw: record({ seed: NUMBER }), status: TEXT },
    computed: ["id", "link", "draw"],
  });
  const read = (name: string) => {
    const state = model.begin(fields);
    const value = state.instance[name];
    state.save();
    return value;
  };
  fields.setText("draw", "{}");
  assert.equal(`/${read("id")}`, read("link"));
  assert.deepEqual(read("draw"), read("draw"));
  assert.deepEqual([read("status"), fields.texts().status], ["open", undefined]);
  assert.deepEqual(fields.written, ["draw"]);
});

test("changed properties are stored before a call, and again after it", () => {
  call((cart) => (cart.owner = ""));
  fields.written.length = 0;
  call((cart) => {
    cart.owner = "bob";
    remote<Untyped>("Wallet", "bob").deposit();
    cart.owner = "";
  });
  assert.deepEqual([fields.written, fields.texts().owner], [["owner", "call", "owner"], '""']);
});

test("undefined does not bring the initial value back", () => {
  call((cart) => (cart.voucher = undefined));
  assert.equal(
    call((cart) => cart.voucher),
    undefined,
  );
});

test("a member that a stored value lacks has its initial value", () => {
  fields.setText("options", "{}");
  assert.equal(
    call((cart) => cart.options.volume),
    5,
  );
});

test("a method that throws stores nothing", () => {
  const fail = (cart: Cart) => {
    cart.owner = "bob";
    throw new MethodError("closed");
  };
  assert.throws(() => call(fail), { jsonText: '"closed"' });
  assert.deepEqual(fields.written, []);
});

test("a value of another type is rejected with its path", () => {
  for (const value of [new Map(), new Date(), NaN, 1n, "1", undefined]) {
    assert.throws(
      () => call((cart) => Object.assign(cart.options, { volume: value })),
      /cannot store the field options.volume: expected number/,
    );
  }
  assert.throws(() => call((cart) => Object.assign(cart, { ownr: "ann" })), /ownr/);
  assert.deepEqual(fields.written, []);
  fields.setText("options", '{"volume":"loud"}');
  assert.throws(
    () => call((cart) => cart.options),
    /cannot read the field options.volume: .*it has {"volume":"loud"}/,
  );
});

test("a result of another type is rejected before anything is stored", () => {
  assert.throws(
    () => call((cart) => ((cart.owner = "ann"), NaN), NUMBER),
    /the result of method: expected number, found NaN/,
  );
  assert.deepEqual(fields.written, []);
});

test("a promise in a component without jobs fails the call", () => {
  assert.throws(() => call(async () => {}), /a promise in code without/);
});

test("a function runs without fields", () => {
  self = undefined;
  fields.getText = () => assert.fail("a function has no fields");
  assert.equal(
    call(() => "result"),
    "result",
  );
  assert.throws(
    () => call((cart) => cart.owner),
    /stored property owner, but the call names no object/,
  );
  assert.throws(() => call((cart) => (cart.owner = "ann")), /stored property owner/);
  assert.throws(() => call((cart) => cart.stock.get("a")), /stored property stock/);
});

test("a change inside an entry is stored, unless the entry is deleted", () => {
  call((cart) => cart.stock.set("apple", { count: 1 }).set("pear", { count: 1 }));
  call((cart) => {
    cart.stock.get("apple")!.count++;
    for (const line of cart.stock.values()) line.count *= 10;
    cart.stock.delete("pear");
  });
  assert.deepEqual(
    call((cart) => [...cart.stock]),
    [["apple", { count: 20 }]],
  );
});

test("an assigned collection replaces the stored one", () => {
  call((cart) => (cart.basket.push("tea"), cart.archive.push("old"), cart.archive.push("older")));
  call((cart) => {
    cart.archive = cart.basket;
    cart.basket = new FieldList<string>();
  });
  assert.deepEqual(fields.texts(), { ...INITIAL, "archive/0": '"tea"', "archive/bounds": "[0,1]" });
  assert.throws(
    () => call((cart) => (cart.basket = cart.archive)),
    /cannot store basket: it is the same collection as archive/,
  );
});

test("a map lists its entries over several pages", () => {
  call(({ stock }) => {
    for (let count = 0; count < 250; count++) {
      stock.set(`k${String(count).padStart(3, "0")}`, { count });
    }
    assert.equal([...stock].length, 250);
    assert.deepEqual([...stock.keys("k24")].length, 10);
    assert.deepEqual([...stock.values("k249")], [{ count: 249 }]);
    assert.deepEqual(
      [stock.delete("k000"), stock.delete("k000"), stock.has("k000"), stock.get("k000")],
      [true, false, false, undefined],
    );
    stock.clear();
  });
  assert.deepEqual(fields.texts(), INITIAL);
});

test("a map has only the fields with its name", () => {
  fields.setText("stock2", "1");
  fields.setText("stocks/apple", "1");
  call((cart) => cart.stock.set("pear", { count: 1 }));
  assert.deepEqual(
    call((cart) => [...cart.stock.keys()]),
    ["pear"],
  );
});

test("an upgrade fails if its hook has forgotten something", () => {
  class Cart2 extends Cart {
    static stateVersion = 2;
    static upgradeState = (_from: number, state: StoredState) =>
      state.set("owner", state.get("neverStored"));
  }
  const upgrade = () => new StateModel(Cart2, SCHEMA).upgrade(1, fields);
  call((cart) => (cart.basket.push("tea"), cart.stock.set("apple", { count: 1 })));
  upgrade();
  assert.equal(fields.texts().owner, '""');
  for (const [key, error] of [
    ["total", /does not declare the field total/],
    ["stock/pear", /cannot read the field stock.pear/],
  ] as const) {
    fields.setText(key, "9");
    assert.throws(upgrade, error);
    fields.delete(key);
  }
});

test("a prepared state serves one call, on the fields that it was prepared for", () => {
  const model = new StateModel(Cart, SCHEMA);
  model.prepare(fields);

  const elsewhere = model.begin(memoryFields());
  elsewhere.instance.owner = "ann";
  elsewhere.save();
  assert.deepEqual(fields.written, []);

  model.begin(fields).instance.owner = "not saved";
  assert.equal(model.begin(fields).instance.owner, "");
});

test("a change of an initial value that a helper has kept is stored, or fails", () => {
  class Room {
    banned: string[] = [];
    #kept = this.banned;
    ban = (id: string) => this.#kept.push(id);
  }
  const properties: StateSchema["properties"] = { banned: { type: "array", items: TEXT } };
  const model = new StateModel(Room, { properties, mayHaveHelpers: true });
  const run = (method: (room: Room) => unknown) => {
    const state = model.begin(fields);
    method(state.instance as unknown as Room);
    state.finish();
  };
  const lost = /cannot store a change of banned: a helper/;

  assert.throws(() => run((room) => room.ban("eve")), lost);
  assert.throws(() => run((room) => [room.ban("eve"), room.banned]), lost);
  run((room) => [room.banned, room.ban("eve")]);
  run((room) => room.banned.push("bob"));
  assert.throws(() => run((room) => [room.banned, room.ban("ann")]), lost);
  assert.deepEqual(fields.texts(), { banned: '["eve","bob"]' });
});
