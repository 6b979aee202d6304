// Generates types and values of them. Each value must come back as it was, or be rejected when it
// is stored.
import assert from "node:assert/strict";
import { test } from "node:test";

import { parse, stringify } from "../src/json.js";
import { fieldCodec, textCodec } from "../src/text_codec.js";
import { Codec, type Schema } from "../src/values.js";

const seed = Number(BigInt(process.env.OPRC_TEST_SEED ?? 1) % (2n ** 31n - 2n));
let state = seed + 1;
/** A number from 0 to `bound - 1`, by Lehmer's generator. */
const below = (bound: number) => (state = (state * 48271) % (2 ** 31 - 1)) % bound;
const pick = <T>(choices: T[]) => choices[below(choices.length)];
const some = <T>(make: () => T) => Array.from({ length: below(4) }, make);

class Money {
  a: unknown;
  b: unknown;
}

const TIME = "2026-12-24T18:00:00.000Z";
const text = () =>
  pick([
    "",
    "a",
    "1",
    "01",
    "AQ==",
    TIME,
    "\0",
    "\x001234567890123456789",
    "\ud800",
    '"\\',
    "ä😀",
    "__proto__",
    "$type",
    "$value",
  ]);
/** A type is its schema, and a function that returns a value. */
type Generated = [schema: Schema, make: () => unknown];

const SCALARS: Generated[] = [
  [{ type: "null" }, () => null],
  [{ type: "null", format: "undefined" }, () => undefined],
  [{ type: "boolean" }, () => pick([true, false])],
  [
    { type: "number" },
    () =>
      pick([
        0,
        -0,
        1,
        0.1 + 0.2,
        2 ** 53,
        2 ** 63,
        -1e21,
        5e-324,
        Number.MAX_VALUE,
        100 / (1 + below(100)),
      ]),
  ],
  [
    { type: "integer", format: "bigint" },
    () => pick([0n, 1n, 2n ** 53n + 1n, -(2n ** 63n), 10n ** 30n]),
  ],
  [{ type: "string" }, text],
  [{ type: "string", const: "a" }, () => "a"],
  [{ type: "string", format: "date-time" }, () => new Date(pick([0, TIME, 8.64e15, -8.64e15]))],
  [{ type: "string", format: "bytes" }, () => Uint8Array.from(some(() => below(256)))],
];

const variant = (kind: string, a: Schema): Schema => ({
  type: "object",
  properties: { kind: { type: "string", const: kind }, a },
  required: ["kind", "a"],
});

function type(depth: number, isDeclared = true): Generated {
  if (depth === 0) return pick(SCALARS);
  const [[first, one], [second, other]] = [
    type(depth - 1, isDeclared),
    type(below(depth), isDeclared),
  ];
  const members: Schema = {
    type: "object",
    properties: { a: first, b: second },
    required: ["a", "b"],
  };
  const untyped: Generated[] = [
    [{ type: "array", items: first }, () => some(one)],
    [{ type: "array", format: "set", items: first }, () => new Set(some(one))],
    [
      { type: "array", prefixItems: [first, second], minItems: 2, maxItems: 2 },
      () => [one(), other()],
    ],
    [
      { type: "object", format: "map", propertyNames: second, additionalProperties: first },
      () => new Map(some(() => [other(), one()])),
    ],
    [
      { type: "object", additionalProperties: first },
      () => Object.fromEntries(some(() => [text(), one()])),
    ],
    [members, () => ({ a: one(), b: other() })],
  ];
  if (!isDeclared) return pick(untyped);
  // The compiler flattens unions, and one with `any` is `any`.
  const branches = [first, second].flatMap((schema) => schema.anyOf ?? [schema]);
  const union: Generated = branches.every((branch) => branch.type)
    ? [{ anyOf: branches }, () => pick([one, other])()]
    : [first, one];
  const instance = () => Object.assign(new Money(), { a: one(), b: other() });
  return pick<Generated>([
    ...untyped,
    union,
    union,
    [{ ...members, required: ["a"] }, () => ({ a: one() })],
    [
      { anyOf: [variant("x", first), variant("y", second)] },
      () =>
        pick([
          { kind: "x", a: one() },
          { kind: "y", a: other() },
        ]),
    ],
    [{ ...members, class: "Money" }, instance],
    [{}, type(depth - 1, false)[1]],
  ]);
}

test(`generated values come back as they were (OPRC_TEST_SEED=${seed})`, () => {
  const codec = new Codec({}, { Money });
  const ROUNDS = 20_000;
  let rejected = 0;
  for (let round = 0; round < ROUNDS; round++) {
    const [schema, make] = type(below(4));
    const value = make();
    const compiled = textCodec(codec, schema);
    let stored: string;
    try {
      stored = stringify(codec.encode(schema, value));
    } catch (error) {
      assert.match(
        (error as Error).message,
        /it would come back as another type of the union/,
        JSON.stringify(schema),
      );
      assert.throws(() => compiled.stringify(value), error as Error);
      rejected++;
      continue;
    }
    const context = `${stored} as ${JSON.stringify(schema)}`;
    assert.doesNotThrow(() => codec.decode(schema, parse(stored)), context);
    assert.deepEqual(codec.decode(schema, parse(stored)), value, context);
    assert.equal(compiled.stringify(value), stored, context);
    assert.deepEqual(compiled.parse(stored), value, context);
  }
  assert.ok(rejected < ROUNDS / 100, `${rejected} values were rejected`);
});

test(`a compiled schema treats values of other types as the codec does (OPRC_TEST_SEED=${seed})`, () => {
  const codec = new Codec({}, { Money });
  const outcome = (convert: () => unknown) => {
    try {
      return { value: convert() };
    } catch (error) {
      return { error: String(error) };
    }
  };
  for (let round = 0; round < 10_000; round++) {
    const depth = below(3);
    const [schema] = type(depth);
    const [other, make] = type(depth);
    const value = make();
    const compiled = textCodec(codec, schema);
    const stored = String(outcome(() => stringify(codec.encode(other, value))).value);
    const context = `${stored} as ${JSON.stringify(schema)}`;
    assert.deepEqual(
      outcome(() => compiled.stringify(value)),
      outcome(() => stringify(codec.encode(schema, value))),
      context,
    );
    assert.deepEqual(
      outcome(() => compiled.parse(stored)),
      outcome(() => codec.decode(schema, parse(stored))),
      context,
    );
  }
});

test(`a snapshot is the same only for a value with the same text (OPRC_TEST_SEED=${seed})`, () => {
  const codec = new Codec({}, { Money });
  const textOf = (schema: Schema, value: unknown) => {
    try {
      return stringify(codec.encode(schema, value));
    } catch {
      return undefined;
    }
  };
  /** Changes one of the objects in a value. */
  const change = (value: unknown): void => {
    if (typeof value !== "object" || value === null) return;
    const parts =
      value instanceof Set || value instanceof Map ? [...value.values()] : Object.values(value);
    if (parts.length > 0 && below(3) > 0) change(pick(parts));
    else if (value instanceof Date) value.setTime(7);
    else if (value instanceof Set || value instanceof Map) value.clear();
    else Object.assign(value, { [pick(["a", "b", "0", "other"])]: pick(SCALARS)[1]() ?? 0 });
  };

  for (let round = 0; round < 20_000; round++) {
    const [schema, make] = type(below(4));
    const stored = textOf(schema, make());
    if (stored === undefined) continue;
    const { value, comparer, snapshot } = fieldCodec(codec, schema).load(stored);
    const context = `${stored} as ${JSON.stringify(schema)}`;
    assert.ok(comparer.isSame(value, snapshot), context);

    if (!/bytes/.test(context)) change(value);
    for (const other of [value, make(), type(below(3))[1]()]) {
      if (comparer.isSame(other, snapshot)) assert.equal(textOf(schema, other), stored, context);
    }
  }
});

test("plain data does not reach the general codec", () => {
  const codec = new Codec();
  codec.encode = codec.decode = () => assert.fail("the data is plain");
  const anyOf = [variant("x", { type: "number" }), variant("y", {}), { type: "null" as const }];
  const compiled = textCodec(codec, { type: "array", items: { anyOf } });
  const rows = [{ kind: "x", a: 0.5 }, { kind: "y", a: { b: [true] } }, null];
  assert.deepEqual(compiled.parse(compiled.stringify(rows)), rows);
});

test("values that cannot come back are rejected", () => {
  const cycle: unknown[] = [];
  cycle.push(cycle);
  for (const value of [
    NaN,
    Infinity,
    new Date(NaN),
    () => 1,
    Symbol(),
    new Money(),
    /a/,
    new Float64Array(1),
    cycle,
  ]) {
    assert.throws(
      () => textCodec(new Codec(), {}).stringify({ part: value }),
      /^ValueError: \.part/,
    );
  }
});

test("only a type that JSON lacks is tagged, and only beside one of the same form", () => {
  const string: Schema = { type: "string" };
  const time: Schema = { type: "string", format: "date-time" };
  const none: Schema = { type: "null" };
  const codec = new Codec();
  assert.equal(codec.encode({ anyOf: [time, none] }, new Date(TIME)), TIME);
  assert.equal(codec.encode({ anyOf: [time, string] }, TIME), TIME);
  assert.deepEqual(codec.encode({ anyOf: [time, string] }, new Date(TIME)), {
    $type: "date-time",
    $value: TIME,
  });
  assert.deepEqual(codec.withTags({ items: { anyOf: [time, string] } }), {
    items: { anyOf: [{ ...time, tag: "date-time" }, string] },
  });
});

test("a value of a union gets no members from the initial value of another branch", () => {
  const record = (...required: string[]): Schema => ({
    type: "object",
    required,
    properties: Object.fromEntries(required.map((name) => [name, {}])),
  });
  const stored = { id: 1, note: "x" };
  assert.deepEqual(
    new Codec().decode({ anyOf: [record("id", "paid"), record("id")] }, stored, { id: 0, paid: 7 }),
    stored,
  );
});
