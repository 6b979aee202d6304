import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { setHost } from "../src/host.js";
import {
  aggregate,
  count,
  exists,
  FieldList,
  FieldMap,
  find,
  findById,
  type Page,
  type Query,
} from "../src/index.js";
import { setModels } from "../src/query_request.js";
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
  logo?: Uint8Array;
  cards = new FieldMap<string>();
  history = new FieldList<number>();

  rename(title: string) {
    this.title = title;
  }
}

let calls: [className: string, request: string][];
/** The result of `objects.run-query`, or its problem. */
let answer: string | Error;
let model: StateModel;

/** A result with one object, which has these JSON members besides its id and version. */
const pageWith = (members: string) => `{"items":[{"id":"b","version":3,${members}}],"next":null}`;

beforeEach(() => {
  calls = [];
  answer = '{"items":[],"next":null}';
  model = new StateModel(Board, {
    computed: ["serial", "size", "owner"],
    properties: {
      title: { type: "string" },
      limit: { type: "number" },
      serial: { type: "number" },
      size: { type: "number" },
      balance: { type: "integer", format: "bigint" },
      due: { anyOf: [{ type: "string" }, { type: "string", format: "date-time" }] },
      owner: { anyOf: [{ type: "null", format: "undefined" }, { type: "object" }] },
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
      runQuery(...args) {
        calls.push(args);
        if (answer instanceof Error) throw answer;
        return answer;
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
  answer = '{"count":7}';
  assert.equal(count(Board, { where, scan: true, snapshot: true }), 7);

  const conditions =
    '"where":{"title":{"eq":"null"},"members":{"has":"ann","search":"be"},' +
    '"balance":{"gt":1180591620717411303424},"owner#/name":{"eq":null}}';
  assert.deepEqual(calls, [
    ["DeployedBoard", `{${conditions},"order":["-balance","size"],"fields":[],"limit":9}`],
    ["DeployedBoard", `{${conditions},"order":[],"scan":true,"snapshot":true,"count":true}`],
  ]);
});

test("a query has no limit of its own, and its cursor is bytes", () => {
  answer = '{"items":[],"next":"-_8"}';
  const { next } = find(Board);
  assert.deepEqual(next, Uint8Array.of(251, 255));
  find(Board, { where: { title: { startsWith: "A" } }, after: next });
  assert.deepEqual(
    calls.map(([, request]) => JSON.parse(request)),
    [
      { where: {}, order: [], fields: [] },
      { where: { title: { starts_with: "A" } }, order: [], fields: [], after: "-_8" },
    ],
  );
});

test("found fields have their declared types", () => {
  const due = '{"$type":"date-time","$value":"1970-01-01T00:00:00.000Z"}';
  answer = pageWith(`"fields":{"size":1000000000000000000,"balance":5,"due":${due}}`);
  const query = { fields: ["size", "balance", "due"] } as const;
  const fields = { size: 1e18, balance: 5n, due: new Date(0) };

  assert.deepEqual(find(Board, query).items, [{ id: "b", version: 3, fields }]);
  assert.deepEqual(find<Board>("Board", query).items[0].fields, fields);
  assert.deepEqual(find("Foreign", query).items[0].fields, { ...fields, balance: 5 });
});

test("found values are exact, also those that arrive as bytes", () => {
  const query = { fields: ["balance", "size", "title"] } as const;
  answer = pageWith(
    `"fields":{"balance":${2n ** 70n + 1n},"size":-0.0},"bytes":{"title":"${btoa(' "a"\n')}"}`,
  );
  assert.deepEqual(find(Board, query).items[0].fields, {
    balance: 2n ** 70n + 1n,
    size: -0,
    title: "a",
  });
  answer = pageWith('"fields":{"title":5}');
  assert.throws(
    () => find(Board, { fields: ["title"] }),
    /the field title of DeployedBoard\/b.*it has 5/,
  );
});

test("the schema declares constant initial values, and no computed ones", () => {
  const { properties } = JSON.parse(model.describe().schema);
  const defaults = Object.keys(properties).flatMap((name) =>
    "default" in properties[name] ? [[name, properties[name].default]] : [],
  );
  assert.deepEqual(Object.fromEntries(defaults), { title: "", limit: 14, balance: 0, due: "" });
});

test("a missing field asks for an upgrade only if the object must compute it", () => {
  answer = pageWith('"fields":{}');
  assert.deepEqual(find(Board, { fields: ["limit", "owner"] }).items[0].fields, { limit: 14 });
  for (const name of ["serial", "size"] as const) {
    assert.throws(() => find(Board, { fields: [name] }), /oprc class upgrade DeployedBoard/);
  }
});

test("a search and a prefix ignore half of an emoji", () => {
  const cut = "a😀😀".slice(0, 4);
  find(Board, { where: { title: { search: `\ude00${cut}`, startsWith: cut } } });
  assert.deepEqual(JSON.parse(calls[0][1]).where, { title: { search: "a😀", starts_with: "a😀" } });
  assert.throws(() => find(Board, { where: { title: cut } }), /title has a lone surrogate/);
});

test("the operators reach the host, and one query serves the page and the count", () => {
  const query = {
    where: { title: { in: new Set(["a", null]) } },
    ids: ["b", "\ud800"],
    filter: { $or: [{ members: { hasAny: ["ann"] } }, { $not: { $and: [{ balance: 2n }] } }] },
    order: { size: "desc" },
    fields: ["size"],
    include: { title: { class: Board, fields: ["size"] }, members: { class: "User" } },
    offset: 40,
    limit: 20,
  } satisfies Query<Board>;
  find(Board, query);
  answer = '{"count":7,"groups":[]}';
  count(Board, query);
  aggregate(Board, query, { groupBy: ["title"], order: { "count()": "desc" }, limit: 3 });

  const matches = {
    where: { title: { in: ["a", null] } },
    ids: ["b"],
    filter: {
      $or: [{ members: { has_any: ["ann"] } }, { $not: { $and: [{ balance: { eq: 2 } }] } }],
    },
    order: ["-size"],
  };
  const include = {
    title: { class: "DeployedBoard", fields: ["size"] },
    members: { class: "User", fields: [] },
  };
  assert.deepEqual(
    calls.map(([, request]) => JSON.parse(request)),
    [
      { ...matches, fields: ["size"], include, offset: 40, limit: 20 },
      { ...matches, count: true },
      { ...matches, aggregate: { group_by: ["title"], order: ["-count()"], limit: 3 } },
    ],
  );
});

test("included objects have exact values of their declared types", () => {
  const other = `{"id":"c","version":1,"fields":{"balance":${2n ** 70n + 1n}}}`;
  answer = pageWith(`"included":{"title":${other},"members":[${other}],"owner#/name":null}`);
  const board = { class: Board, fields: ["balance"] } as const;
  const include = { title: board, members: board, "owner#/name": board };
  const found = { id: "c", version: 1, fields: { balance: 2n ** 70n + 1n } };
  assert.deepEqual(findById(Board, "b", { include })?.included, {
    title: found,
    members: [found],
    "owner#/name": null,
  });
});

test("the sum of a number is exact, the nearest fraction, or an error", () => {
  const sumOf = (digits: string, exact = false) => {
    answer = `{"groups":[{"key":{},"count":2,"sum":{"size":${digits}}}]}`;
    return aggregate(Board, {}, { sum: ["size"], exact })[0].sum.size;
  };
  assert.equal(sumOf("0.3"), 0.3);
  assert.equal(sumOf("100.30000000000000004"), 100.3);
  assert.equal(sumOf("1000000000000000000"), 1e18);
  for (const digits of ["9007199254740993", "9007199254740992.5", `1${"0".repeat(309)}`]) {
    assert.throws(() => sumOf(digits), /sum\(size\) of DeployedBoard: a number would round/);
    assert.equal(sumOf(digits, true), digits);
  }
});

test("the sums of another project's class keep their digits", () => {
  answer = '{"groups":[{"key":{},"count":2,"sum":{"a":9007199254740993,"b":"1.10","c":5}}]}';
  const [{ sum }] = aggregate("Foreign", {}, { sum: ["a", "b", "c"] });
  assert.deepEqual(sum, { a: 9007199254740993n, b: "1.10", c: 5 });
});

test("a request that the host refuses ends the call", () => {
  answer = Object.assign(new Error(), { payload: { code: "invalid", detail: "a bad cursor" } });
  assert.throws(() => find(Board), /a bad cursor/);
});

test("a malformed query does not reach the host", () => {
  for (const [query, message] of [
    [{ where: { title: undefined } }, /title is undefined/],
    [{ where: { title: { search: undefined } } }, /pass a text/],
    [{ where: { title: {} } }, /title is empty/],
    [{ where: { owner: { name: "ann" } } }, /"owner#\/NAME"/],
    [{ where: ["title=a"] }, /write an object/],
    [{ order: { title: "down" } }, /"asc" or "desc"/],
    [{ title: "a" }, /no option title/],
    [{ limit: NaN }, /pass a whole number/],
    [{ offset: 0.5 }, /offset is 0.5/],
    [{ ids: undefined }, /ids is undefined/],
    [{ ids: "abc" }, /pass an array or a set/],
    [{ ids: [7] }, /pass only strings/],
    [{ where: { title: { in: "abc" } } }, /in of title is "abc"/],
    [{ where: { title: { in: [undefined] } } }, /title is undefined/],
    [{ where: { $or: [] } }, /belongs in filter/],
    [{ filter: { $or: { title: "a" } } }, /pass an array or a set/],
    [{ filter: { $not: undefined } }, /a filter is null/],
    [{ include: { title: Board } }, /needs a class/],
    [{ include: { title: { class: Board, field: ["size"] } } }, /can have fields/],
    [{ after: "abc" }, /pass `next`/],
  ] as const) {
    assert.throws(() => find(Board, query as never), message);
  }
  assert.throws(() => count(Board, { title: "a" } as never), /no option title/);
  assert.throws(() => exists(Board, undefined as never), /ids has undefined/);
  assert.throws(() => aggregate(Board, {}, { summ: ["size"] } as never), /not summ/);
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
  // @ts-expect-error bytes have no ranges
  find(Board, { where: { logo: { lt: Uint8Array.of(1) } } });
  // @ts-expect-error and no order
  find(Board, { order: { logo: "asc" } });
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
