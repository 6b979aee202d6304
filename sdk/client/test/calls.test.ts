import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";

import { close, refreshToken, status, withOptions } from "../src/index.js";
import { described, eventually, Gateway, setUp } from "./gateway.js";

const DEAD = "http://127.0.0.1:1";

test("a retry has the same key and arguments, and no later call overtakes it", async (t) => {
  const { gateway, app } = await setUp(t);
  const draft = { n: 1 };
  const first = app.Room("a").post(draft);
  draft.n = 2;
  const second = app.Room("a").post(draft);

  const both = async () => {
    const [one, other] = [await gateway.next("call"), await gateway.next("call")];
    assert.deepEqual([one.message.after, other.message.after], [undefined, one.message.id]);
    return [one, other] as const;
  };
  const [lost] = await both();
  lost.disconnect();
  const [rejected, skipped] = await both();
  skipped.reply({ skipped: true });
  rejected.fail("overloaded");

  const retries = await both();
  assert.equal(retries[0].message.idempotency_key, lost.message.idempotency_key);
  for (const { message, reply } of retries) reply({ result: message.call?.payload });
  assert.deepEqual([await first, await second], [{ value: { n: 1 } }, { value: { n: 2 } }]);
});

test("a function is repeated only if it has not run, or is read-only", async (t) => {
  const { gateway, app, answer } = await setUp(t);
  const post = app.Room.post("x");
  (await gateway.next("call")).fail("unavailable", { outcome: "not-run" });
  (await gateway.next("call")).disconnect();
  await assert.rejects(post, { code: "unreachable", mayHaveTakenEffect: true });

  const view = app.Room.view();
  (await gateway.next("call")).disconnect();
  assert.equal(await answer(view, { result: 7 }), 7);
});

test("only the method's own outcome ends the doubt about a lost attempt", async (t) => {
  const { gateway, app, answer } = await setUp(t);
  for (const code of ["denied", "function-error"]) {
    const call = app.Room("a").post("x");
    (await gateway.next("call")).disconnect();
    const mayHaveTakenEffect = code === "denied";
    await assert.rejects(answer(call, { error: { code } }), { code, mayHaveTakenEffect });
  }
});

test("a stored error is not retried", async (t) => {
  const { app, answer } = await setUp(t);
  const reply = { error: { code: "call-timeout" }, replayed: true };
  await assert.rejects(answer(app.Room("a").post("x"), reply), { code: "call-timeout" });
});

for (const code of ["aborted", "closed", "user-changed"]) {
  test(`calls that end with ${code} say whether they were sent`, async (t) => {
    let user = "ann";
    const { gateway, app } = await setUp(t, { token: async () => user });
    const controller = new AbortController();
    const post = withOptions(app.Room("a").post, { signal: controller.signal });
    // Only the first calls of an object are on their way.
    const checks = Array.from({ length: 17 }, (_, index) =>
      assert.rejects(post("x"), { code, mayHaveTakenEffect: index < 16 }),
    );

    const sent = await gateway.next("call");
    for (let index = 1; index < 16; index++) await gateway.next("call");
    if (code === "aborted") controller.abort();
    if (code === "closed") close(app);
    user = "bob";
    sent.disconnect();
    await Promise.all(checks);
    assert.ok(!gateway.has("call"));
  });
}

test("a late token does not bring the previous user back", async (t) => {
  let give!: (token: string) => void;
  let token = new Promise<string>((resolve) => (give = resolve));
  const { app } = await setUp(t, { token: () => token });
  const call = app.Room("a").post("x");
  token = Promise.resolve("bob");
  await refreshToken(app);
  give("ann");
  await assert.rejects(call, { code: "user-changed", mayHaveTakenEffect: false });
});

test("a call that reaches no server has not taken effect", async (t) => {
  const { app } = await setUp(t, { url: DEAD, timeoutMs: 200 });
  await assert.rejects(app.Room("a").post("x"), { code: "unreachable", mayHaveTakenEffect: false });
  assert.equal(status(app), "idle");
});

test("the client passes over a dead server and a silent one", async (t) => {
  const silent = await Gateway.start(t);
  const healthy = await Gateway.start(t);
  const { app } = await setUp(t, { url: [DEAD, silent.url, healthy.url] });
  t.mock.timers.enable({ apis: ["setInterval"] });

  const call = app.Room("a").post("x");
  await silent.next("call");
  silent.isFrozen = true;
  await eventually(() => {
    t.mock.timers.tick(5_000);
    return status(app) === "offline";
  });
  (await healthy.next("call")).reply({ result: 7 });
  assert.equal(await call, 7);
});

test("results and arguments have the types of a new deployment", async (t) => {
  const { gateway, app, answer } = await setUp(t);
  const { post } = app.Room("a");
  await answer(post("x"));

  const time = { type: "string", format: "date-time" } as const;
  const record = { type: "object", additionalProperties: false } as const;
  const at = new Date(0);
  gateway.description = { version: 2, methods: [described("post", record, time)] };
  assert.deepEqual(await answer(post({}), { result: at, class_version: 2 }), at);

  const wider = { ...record, properties: { at: time } };
  gateway.description = { version: 3, methods: [described("post", wider)] };
  const call = post({ at });
  const { message, reply } = await gateway.next("call");
  assert.deepEqual(message.call?.payload, { value: { at: at.toISOString() } });
  reply({ result: null });
  await call;
});

test("a result that contradicts the kept types is read by fresh ones", async (t) => {
  const { gateway, app, answer } = await setUp(t);
  for (const [type, result] of [
    ["string", "a"],
    ["boolean", true],
  ] as const) {
    gateway.description.methods = [described("post", {}, { type })];
    assert.equal(await answer(app.Room("a").post("x"), { result, class_version: 1 }), result);
  }
});

test("a workflow is awaited through a disconnect, and again after a pause", async (t) => {
  type Flows = { Room: new () => { post(flow: { continueAsNew(): never }): number } };
  const { gateway, app, answer } = await setUp<Flows>(t);
  const workflow = await answer(app.Room("a").post(), { invocation: { id: "w" } });
  const report = async (invocation: object) => (await gateway.next("wait")).reply({ invocation });

  const paused = workflow.result();
  await report({ state: "pending", problem: { code: "trap" } });
  (await gateway.next("wait")).disconnect();
  await report({ state: "paused", problem: { code: "trap" } });
  await assert.rejects(paused, { code: "paused", mayHaveTakenEffect: true });

  const done = workflow.result();
  await report({ state: "done", result: 7 });
  assert.equal(await done, 7);
});

test("Node.js runs while something is pending, and ends with an open socket", async (t) => {
  const gateway = await Gateway.start(t);
  const program = `
    import { createClient, status, subscribe } from "${new URL("../src/index.ts", import.meta.url)}";
    const app = createClient({ url: "${gateway.url}" });
    await app.Room("a").post("x");
    const stop = subscribe(app.Room("a").view, [], { onData: (data) => stop(console.log(data)) });
    process.once("beforeExit", () => console.log(status(app)));`;
  const sources = new URL("../../../tests/sdks/typescript/sources.mjs", import.meta.url);
  const options = [`--import=${sources}`, "--input-type=module", "--eval", program];
  const ended = promisify(execFile)(process.execPath, options);
  (await gateway.next("call")).reply({ result: null });
  (await gateway.next("live")).event("result", { result: "seen" });
  assert.equal((await ended).stdout, "seen\nconnected\n");
});

test("the error of a trap has its backtrace", async (t) => {
  const { app, answer } = await setUp(t);
  const error = { code: "trap", detail: "Error: full", backtrace: "at post (src/index.ts:3)" };
  await assert.rejects(answer(app.Room("a").post("x"), { error }), error);
});

test("unknown members and cases of a later server mislead no call", async (t) => {
  type Flows = { Room: new () => { post(flow: { continueAsNew(): never }): number } };
  const { gateway, app, answer } = await setUp<Flows>(t);
  const error = { code: "later", detail: "new", outcome: "partly", more: 1 };
  const failed = answer(app.Room("a").post(), { error });
  await assert.rejects(failed, { code: "later", mayHaveTakenEffect: true });

  const workflow = await answer(app.Room("a").post(), { invocation: { id: "w" }, more: 1 });
  const result = workflow.result();
  for (const invocation of [{ state: "later" }, { state: "done", result: 7, more: 1 }]) {
    (await gateway.next("wait")).reply({ invocation });
  }
  assert.equal(await result, 7);
});
