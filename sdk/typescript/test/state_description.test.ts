import assert from "node:assert/strict";
import { test } from "node:test";

import { StateModel, type GuestClass, type StateSchema } from "../src/state.js";
import type { Schema } from "../src/values.js";
import { memoryFields } from "./memory_fields.js";

const TEXT: Schema = { type: "string" };
const NUMBER: Schema = { type: "number" };
const OPTIONAL: Schema = { anyOf: [TEXT, { type: "null", format: "undefined" }] };

const described = (Class: GuestClass, schema: StateSchema) =>
  JSON.parse(new StateModel(Class, schema).describe().schema);

test("each initial value is a default or computed, and an upgrade stores the computed ones", () => {
  class Ticket {
    status = "open";
    terms = "x".repeat(2000);
    halves = ["\ud83d"];
    serial = Math.random();
    prize = [][0];
    note?: string;
  }
  const schema: StateSchema = {
    properties: {
      status: TEXT,
      terms: TEXT,
      halves: { type: "array", items: TEXT },
      serial: NUMBER,
      prize: OPTIONAL,
      note: OPTIONAL,
    },
    computed: ["serial", "prize"],
    unset: ["note"],
  };
  const { properties, computedFields: computed } = described(Ticket, schema);
  assert.deepEqual(computed, ["terms", "halves", "serial", "prize"]);
  assert.deepEqual(
    Object.keys(properties).filter((name) => "default" in properties[name]),
    ["status"],
  );

  const fields = memoryFields();
  new StateModel(Ticket, schema).upgrade(1, fields);
  assert.deepEqual(Object.keys(fields.texts()), [...computed, "status"].sort());
  assert.equal(fields.texts().prize, "null");
});

test("all initial values are computed if the construction needs an object", () => {
  class Owned {
    owner = assert.fail("there is no object");
  }
  const properties = { owner: TEXT, status: TEXT, note: OPTIONAL };
  const { computedFields: computed } = described(Owned, {
    properties,
    computed: ["owner"],
    unset: ["note"],
  });
  assert.deepEqual(computed, ["owner", "status"]);
});

test("the default of a member is the value that a method reads", () => {
  class Player {
    loud = { volume: 9, title: "a" };
    quiet = { volume: 1 };
    drawn = { volume: Math.random(), title: "c" };
  }
  const $ref = "#/$defs/Options";
  const Options: Schema = {
    type: "object",
    properties: { volume: { ...NUMBER, default: 5 }, title: { ...OPTIONAL, default: "b" } },
    required: ["volume"],
  };
  const { properties, $defs } = described(Player, {
    properties: { loud: { $ref }, quiet: { $ref }, drawn: { $ref } },
    computed: ["drawn"],
    constantMembers: ["drawn/title"],
    $defs: { Options },
  });
  const records = [properties.loud, properties.quiet, properties.drawn, $defs.Options];
  assert.deepEqual(
    records.map((record) => record.properties.volume.default),
    [9, 1, undefined, 5],
  );
  assert.deepEqual(properties.drawn.default, { volume: null, title: "c" });
  assert.deepEqual(
    records.map(({ properties: { volume, title } }) => [
      volume.computedDefault,
      title.computedDefault,
    ]),
    [undefined, undefined, true, undefined].map((isComputed) => [isComputed, undefined]),
  );
  assert.ok(records.every((record) => !("default" in record.properties.title)));
});

test("an upgrade stores a computed member, however long the stored text is", () => {
  class Player {
    drawn = { volume: Math.random() };
  }
  const drawn: Schema = { type: "object", properties: { volume: NUMBER }, required: ["volume"] };
  for (const stored of ["{}", `{${" ".repeat(100)}}`]) {
    const fields = memoryFields();
    fields.setText("drawn", stored);
    new StateModel(Player, { properties: { drawn }, computed: ["drawn"] }).upgrade(1, fields);
    assert.equal(typeof JSON.parse(fields.texts().drawn).volume, "number");
  }
});

test("bytes and unions of several kinds have no order", () => {
  const time: Schema = { type: "string", format: "date-time" };
  const { properties, stringOrder } = described(Object, {
    properties: {
      files: { type: "array", items: { type: "string", format: "bytes" } },
      mixed: { anyOf: [time, TEXT] },
      due: { anyOf: [time, { type: "null" }] },
      size: { anyOf: [NUMBER, { type: "integer", format: "bigint" }] },
    },
  });
  const { files, mixed, due, size } = properties;
  assert.deepEqual(
    [files.items.order, mixed.order, due.order, size.order, stringOrder],
    ["none", "none", undefined, undefined, "utf-16"],
  );
});
