// Tests the expected output of `oprc class client --lang ts` against prepared responses.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import {
  CallError,
  EveryTypeClient,
  PutCardFailure,
} from "../../cli/src/client_code/expected/every_type.js";

const CARDS = `${__dirname}/../../cli/src/client_code/expected/cards.jsonl`;
const TIME = "2027-01-02T03:04:05.678Z";
const dueAt = new Date(TIME);
const board = new EveryTypeClient("http://127.0.0.1:1").object("a");

/** Answers all requests with `body`. Returns the list that gets their bodies. */
function respond(body: string, status = 200): unknown[] {
  const sent: unknown[] = [];
  globalThis.fetch = async (_, request) => {
    sent.push(request?.body);
    return new Response(body, { status });
  };
  return sent;
}

test("a result is sent back as it came", async () => {
  for (const json of readFileSync(CARDS, "utf8").trim().split("\n")) {
    const sent = respond(json);
    await board.putCard(await board.putCard({ dueAt }));
    assert.equal(sent[1], `{"card":${json}}`);
  }
});

test("a result has native values, and can have members of a later version", async () => {
  respond(`{
    "dueAt": "${TIME}", "note": "${TIME}", "votes": { "ann": 1 }, "labels": ["a"],
    "weight": 100000000000000000000, "owner": { "id": "a", "since": "${TIME}", "added": 1 }
  }`);
  assert.deepEqual(await board.putCard({ dueAt }), {
    dueAt,
    note: TIME,
    votes: new Map([["ann", 1n]]),
    labels: new Set(["a"]),
    weight: 1e20,
    owner: { id: "a", since: dueAt, added: 1 },
  });
});

test("null is sent, and an invalid date is not", async () => {
  const sent = respond(`{"dueAt":"${TIME}"}`);
  await board.putCard({ dueAt }, null);
  await assert.rejects(board.putCard({ dueAt: new Date(NaN) }), TypeError);
  assert.deepEqual(sent, [`{"card":{"dueAt":"${TIME}"},"__proto__":null}`]);
});

test("a result of another type is an error", async () => {
  respond(`{"dueAt":7}`);
  await assert.rejects(board.putCard({ dueAt }), { code: "unexpected-response" });
});

test("only an error of the declared type has the method's subclass", async () => {
  const failWith = (error: unknown) => {
    respond(JSON.stringify({ code: "function-error", error }), 422);
    return board.putCard({ dueAt }).catch((failure: unknown) => failure);
  };
  const own = await failWith({ lockedUntil: TIME });
  assert.ok(own instanceof PutCardFailure);
  assert.deepEqual(own.error.lockedUntil, dueAt);

  const passedOn = await failWith("sold out");
  assert.ok(passedOn instanceof CallError && !(passedOn instanceof PutCardFailure));
  assert.equal(passedOn.error, "sold out");
});
