import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { setHost } from "../src/host.js";
import type { FoundPage } from "../src/imports.js";
import { count, FieldList, FieldMap, find, type Page } from "../src/index.js";
import { toBytes } from "../src/json.js";
import { setModels } from "../src/query.js";
import { StateModel } from "../src/state.js";

class Board {
  title = "";
  members = new Set<string>();
  size = 0;
  limit = 14;
  serial = Math.random() + 1;
  balance = 0n;
  due: Date | string = "";
  owner?: { name: string };
  cards = new FieldMap<string>();
  history = new FieldList<number>();

  rename(title: string) {
    this.title = title;
  }
}

let calls: unknown[][];
let answer: FoundPage;

beforeEach(() => {
  calls = [];
  answer = { items: [], next: null };
  const model = new StateModel(Board, {
    computed: ["serial", "size"],
    properties: {
      title: { type: "string" },
      limit: { type: "number" },
      serial: { type: "number" },
      size: { type: "number" },
      balance: { type: "integer", format: "bigint" },
      due: { anyOf: [{ type: "string" }, { type: "string", format: "date-time" }] },
    },
  });
  setModels(new Map([["Board", model]]));
  setHost({
    context: {
      self: () => ({ class: "DeployedBoard", id: "a" }),
      abort(_kind, message) {
        throw new Error(message);
      },
    },
    objects: {
      search(...args) {
        calls.push(args);
        return answer;
      },
      get: ({ id }, key) => toBytes(`"the large ${key} of ${id}"`),
      countSearch(...args) {
        calls.push(args);
        return 7n;
      },
    },
  });
});

test("conditions reach the host as values", () => {
  const where = {
    title: "null",
    members: { has: "ann", search: "be" },
    balance: { gt: 2n ** 70n },
    "owner#/name": null,
  };
  const page: Page = find(Board, {
    where,
    order: { balance: "desc", size: "asc" },
    limit: 9,
  });
  assert.deepEqual(page, { items: [], next: undefined });
  assert.equal(count(Board, { where, scan: true }), 7);

  const conditions = [
    { field: "title", operator: "equal", value: '"null"' },
    { field: "members", operator: "has", value: '"ann"' },
    { field: "balance", operator: "greater", value: "1180591620717411303424" },
    { field: "owner#/name", operator: "equal", value: "null" },
  ];
  const words = [["members", "be"]];
  assert.deepEqual(calls, [
    [
      "DeployedBoard",
      words,
      { conditions, order: "-balance,size", fields: [], after: undefined, scan: false },
      9,
    ],
    ["DeployedBoard", words, conditions, true],
  ]);
});

test("found fields have their declared types", () => {
  const stored: [string, Uint8Array][] = [
    ["size", toBytes("1000000000000000000")],
    ["balance", toBytes("5")],
    ["due", toBytes('{"$type":"date-time","$value":"1970-01-01T00:00:00.000Z"}')],
  ];
  answer = {
    items: [{ id: "b", version: 3n, fields: stored, omitted: [] }],
    next: Uint8Array.of(7),
  };
  const query = { fields: ["size", "balance", "due"] } as const;
  const fields = { size: 1e18, balance: 5n, due: new Date(0) };

  assert.deepEqual(find(Board, query), {
    items: [{ id: "b", version: 3, fields }],
    next: answer.next,
  });
  assert.deepEqual(find<Board>("Board", query).items[0].fields, fields);
  assert.deepEqual(find("Foreign", query).items[0].fields, { ...fields, balance: 5 });
});

test("a requested field is there even if the page lacks it", () => {
  answer = { items: [{ id: "b", version: 3n, fields: [], omitted: ["title"] }], next: null };
  const { items } = find(Board, { fields: ["title", "limit", "size"] });
  const fields: { title: string; limit: number; size: number } = items[0].fields;
  assert.deepEqual(fields, { title: "the large title of b", limit: 14, size: 0 });
  assert.throws(() => find(Board, { fields: ["serial"] }), /oprc class upgrade DeployedBoard/);
});

test("a malformed query does not reach the host", () => {
  for (const [query, message] of [
    [{ where: { title: undefined } }, /title is undefined/],
    [{ where: { title: { search: undefined } } }, /pass a text/],
    [{ where: { title: {} } }, /title is empty/],
    [{ where: { owner: { name: "ann" } } }, /owner#\/name/],
    [{ where: ["title=a"] }, /write an object/],
    [{ order: { title: "down" } }, /"asc" or "desc"/],
    [{ title: "a" }, /no option title/],
  ] as const) {
    assert.throws(() => find(Board, query as never), message);
  }
  assert.throws(() => count(Board, { title: "a" } as never), /no option title/);
  assert.deepEqual(calls, []);
});

/** Only the compiler checks these. */
export function mistakes(): void {
  // @ts-expect-error a misspelt field
  find(Board, { where: { titel: "a" } });
  // @ts-expect-error a misspelt order
  find(Board, { order: { titel: "asc" } });
  // @ts-expect-error a value of another type
  count(Board, { where: { size: { gt: "5" } } });
  // @ts-expect-error a set needs `has`
  find(Board, { where: { members: "ann" } });
  // @ts-expect-error a text has no elements
  find(Board, { where: { title: { has: "a" } } });
  // @ts-expect-error a method
  find(Board, { fields: ["rename"] });
  // @ts-expect-error a map has many fields
  find(Board, { fields: ["cards"] });
  // @ts-expect-error so has a list
  find(Board, { fields: ["history"] });
  // @ts-expect-error a field that was not requested
  void find(Board, { fields: ["size"] }).items[0].fields.title;
}
