import assert from "node:assert/strict";
import { test } from "node:test";

import type { FieldStore } from "../src/imports.js";
import { FieldList, FieldMap } from "../src/index.js";
import { StateModel } from "../src/state.js";
import type { Schema } from "../src/values.js";
import { memoryFields } from "./memory_fields.js";

type Card = { moves: number | null; at: Date };

class Board {
  cards = new FieldMap<Card>();
  history = new FieldList<Card>();
}

const CARD: Schema = {
  type: "object",
  properties: {
    moves: { anyOf: [{ type: "number" }, { type: "null" }] },
    at: { type: "string", format: "date-time" },
  },
  required: ["moves", "at"],
};
const MODEL = new StateModel(Board, { properties: { "cards/*": CARD, "history/#": CARD } });

const cardOf = (n: number): Card => ({ moves: n, at: new Date(n * 1000) });
const keyOf = (n: number) => String(n).padStart(4, "0");

/** Runs `method` as a call on these fields. */
function call<T>(fields: FieldStore, method: (board: Board, save: () => void) => T): T {
  const state = MODEL.begin(fields);
  const result = method(state.instance as unknown as Board, () => state.save(false));
  state.finish();
  return result;
}

function filled(size: number) {
  const fields = memoryFields();
  call(fields, ({ cards, history }) => {
    for (let n = 0; n < size; n++) {
      cards.set(keyOf(n), cardOf(n));
      history.push(cardOf(n));
    }
  });
  fields.written.length = fields.read.length = 0;
  return fields;
}

test("reading a collection asks the host for each page, not for each entry", () => {
  const requests = [300, 3000].map((size) => {
    const fields = filled(size);
    let count = 0;
    const counted = Object.entries(fields).map(([name, use]) => [
      name,
      (...args: unknown[]) => (count++, (use as Function)(...args)),
    ]);
    const all = call(Object.fromEntries(counted), (it) => [...it.cards.values(), ...it.history]);
    assert.deepEqual([all.length, all.at(-1), fields.written], [2 * size, cardOf(size - 1), []]);
    return count;
  });
  assert.deepEqual(requests, [5, 11]);
});

test("a loop that ends early has read little", () => {
  const fields = filled(3000);
  call(fields, ({ cards }) => cards.values().next());
  assert.equal(fields.read.length, 64);
});

test("a change in a page is stored alone, or fails", () => {
  const fields = filled(100);
  const change = (edit: (card: Card) => unknown) =>
    call(fields, ({ cards }) => edit([...cards.values()][50]));
  change((card) => card.at.setTime(1));
  change((card) => (card.moves = null));
  assert.deepEqual(fields.written, ["cards/0050", "cards/0050"]);

  // `JSON.stringify` alone would write the stored text for each of them.
  for (const wrong of [{ moves: NaN }, { at: new Date(1).toISOString() }, { more: () => 1 }]) {
    assert.throws(() => change((card) => Object.assign(card, wrong)), /field cards\/0050/);
  }
});

test("an entry of another writer is not rewritten, and fails only the loop that reaches it", () => {
  const fields = filled(10);
  fields.setText("cards/0001", '{ "at": "1970-01-01T01:00:01+01:00", "moves": 1.0 }');
  fields.written.length = 0;
  assert.deepEqual(call(fields, ({ cards }) => [...cards.values()])[1], cardOf(1));
  assert.deepEqual(fields.written, []);

  for (const text of ['{"moves":"many"}', "1,2"]) {
    fields.setText("cards/0005", text);
    assert.deepEqual(
      call(fields, ({ cards }) => cards.values().next().value),
      cardOf(0),
    );
    assert.throws(() => call(fields, ({ cards }) => [...cards]), /field cards\/0005/);
  }
});

test("an optional member that another writer has stored as null is no change", () => {
  const fields = memoryFields();
  const note: Schema = { anyOf: [{ type: "string" }, { type: "null", format: "undefined" }] };
  const schema: Schema = { type: "object", properties: { note }, required: [] };
  const state = new StateModel(Board, { properties: { "cards/*": schema } }).begin(fields);
  fields.setText("cards/a", '{"note":null}');
  assert.equal([...(state.instance as unknown as Board).cards].length, 1);
  state.finish();
  assert.deepEqual(fields.written, ["cards/a"]);
});

test("a loop goes on over a map that is replaced meanwhile", () => {
  const seen = call(filled(200), (board, save) => {
    const old = board.cards;
    board.cards = new FieldMap<Card>().set("new", cardOf(0));
    return Array.from(old.keys({ end: keyOf(150) }), (key) => (save(), key));
  });
  assert.deepEqual(
    seen,
    Array.from({ length: 150 }, (_, n) => keyOf(n)),
  );
});

test("a loop never reaches the entries that it adds", () => {
  for (const size of [10, 300]) {
    const seen = call(filled(size), ({ cards }) =>
      Array.from(cards, ([key, value]) => cards.set(`${key}+`, value).set(`z${key}`, value)),
    );
    assert.equal(seen.length, size);
  }
});

test("a loop with a call for each entry compares each of them twice", () => {
  for (const size of [100, 1000]) {
    let compared = 0;
    call(filled(size), ({ cards }, save) => {
      for (const card of cards.values()) {
        const { moves } = card;
        Object.defineProperty(card, "moves", { get: () => (compared++, moves) });
        save();
      }
    });
    assert.equal(compared, 2 * size);
  }
});

test("a day that its month lacks is not read as another one", () => {
  const fields = memoryFields();
  for (const at of ["2026-02-30T00:00:00.000Z", "2026-02-30T00:00:00+01:00"]) {
    fields.setText("cards/a", JSON.stringify({ moves: 1, at }));
    assert.throws(() => call(fields, ({ cards }) => [...cards]), /field cards\/a\.at/);
  }
});

test("loops, lookups and changes in any order agree with a map in memory", () => {
  let seed = 1;
  const below = (limit: number) => (seed = (seed * 48_271) % 2_147_483_647) % limit;
  const fields = filled(100);
  const expected = new Map(Array.from({ length: 100 }, (_, n) => [keyOf(n), cardOf(n)]));

  for (let round = 0; round < 300; round++) {
    call(fields, ({ cards }, save) => {
      const held = new Map<string, Card>();
      const see = (key: string, value: Card | undefined) => {
        assert.deepEqual(value, expected.get(key), key);
        if (!value) return;
        assert.equal(value, held.get(key) ?? value, "it is the same object again");
        held.set(key, value);
      };
      const step = () => {
        const key = keyOf(below(120));
        const kind = below(12);
        if (kind < 3) see(key, cards.get(key));
        else if (kind < 7 && held.has(key)) held.get(key)!.moves = expected.get(key)!.moves = round;
        else if (kind === 7) save();
        else if (kind === 8) assert.equal(cards.delete(key), expected.delete(key));
        else if (kind > 8) {
          cards.set(key, cardOf(round));
          expected.set(key, cardOf(round));
        }
        if (kind >= 8) held.delete(key);
      };

      for (let loops = below(3); loops >= 0; loops--) {
        step();
        const reverse = below(2) === 0;
        for (const [key, value] of cards.entries({ start: keyOf(below(100)), reverse })) {
          see(key, value);
          if (below(30) === 0) step();
        }
      }
    });
    assert.deepEqual(new Map(call(fields, ({ cards }) => [...cards])), expected);
  }
});
