import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { setDeclaration } from "../src/calls.js";
import { Declaration, externalKey } from "../src/declaration.js";
import { setHost } from "../src/host.js";
import { external, functions, task } from "../src/index.js";
import { toBytes, toText } from "../src/json.js";
import { outcomeConverter } from "../src/outcome.js";
import type { MethodTypes } from "../src/passed.js";
import { Codec } from "../src/values.js";

interface Workers {
  fitLine(count: number): { slope: number };
  reset(): void;
  undeclared(): void;
}

const fitLine: MethodTypes = {
  params: [{ name: "count", schema: { type: "number" } }],
  result: { type: "object", properties: { slope: { type: "number" } }, required: ["slope"] },
  $defs: {},
};
const project = new Declaration({
  classes: { Sensor: { methods: {}, state: { type: "object", properties: {}, $defs: {} } } },
  callees: {
    [externalKey()]: { fitLine: [fitLine], reset: [{ params: [], $defs: {} }] },
    Model: { fitLine: [fitLine] },
  },
});
const workers = external<Workers>();

let sent: string[];
let answer: string;

beforeEach(() => {
  sent = [];
  answer = '{"slope":2}';
  setDeclaration(project, {});
  setHost({
    context: { self: () => ({ class: "Sensor", id: "roof" }) },
    tasks: { start: (name, payload) => void sent.push(`${name}${toText(payload)}`) },
    objects: {
      call(className, name, payload) {
        sent.push(`${className}.${name}${toText(payload)}`);
        return toBytes(answer);
      },
    },
  });
});

test("calls and tasks go to the running class, with their arguments by position", () => {
  assert.deepEqual(workers.fitLine(3), { slope: 2 });
  task(workers.fitLine)(4);
  assert.deepEqual(sent, ['Sensor.fit-line{"count":3}', 'fit-line{"count":4}']);
});

test("a result of another type is an error", () => {
  for (answer of ["null", "5", "{}", '{"slope":"2"}']) {
    assert.throws(() => workers.fitLine(3), /the result of fitLine/);
    assert.throws(() => functions<Workers>("Model").fitLine(3), /the result of fitLine/);
  }
});

test("the null of a worker stands for no result", () => {
  answer = "null";
  assert.equal(workers.reset(), undefined);

  const reply = outcomeConverter(Codec.forReplies(), { type: "null", format: "undefined" });
  assert.deepEqual(reply.decode({ key: "k", value: null }), {
    key: "k",
    ok: true,
    value: undefined,
  });
});

test("nothing starts without types, or as the task of another class", () => {
  assert.throws(() => workers.undeclared(), /needs one declaration/);
  assert.throws(() => task(external<Workers>("Model").reset)(), /only a method of Model/);
  assert.deepEqual(sent, []);
});

test("a unit test replaces a function", () => {
  const replaced = external<Workers>();
  replaced.fitLine = (slope) => ({ slope });
  assert.deepEqual(replaced.fitLine(7), { slope: 7 });
});
