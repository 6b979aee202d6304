// Pending calls, and the calls that `keepFailedCalls` keeps. The error `internal` fails a call
// without a wait for its timeout, and leaves its outcome unknown.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import {
  close,
  onPendingCalls,
  pendingCalls,
  refreshToken,
  status,
  subscribe,
  warnBeforeLeaving,
  withOptimisticUpdate,
  withOptions,
  type ClientOptions,
} from "../src/index.js";
import { eventually, setUp } from "./gateway.js";

const MINUTE_MS = 60_000;
/** For calls that are meant to time out. */
const SHORT = { timeoutMs: 300 };

async function setUpKeeping(t: TestContext, options?: ClientOptions) {
  const all = await setUp(t, { keepFailedCalls: true, ...options });
  const failed = (index = 0) =>
    eventually(() => pendingCalls(all.app)[index]?.error && pendingCalls(all.app)[index]);
  /** Fails the next call, and returns its key. */
  const fail = async () => {
    const sent = await all.gateway.next("call");
    sent.fail("internal");
    await failed();
    return sent.message.idempotency_key;
  };
  return { ...all, room: all.app.Room("a"), failed, fail };
}

/** Gives Node.js the events of a page. */
function addPage(t: TestContext): EventTarget {
  const page = new EventTarget();
  for (const name of ["addEventListener", "removeEventListener"] as const) {
    Reflect.set(globalThis, name, page[name].bind(page));
    t.after(() => Reflect.deleteProperty(globalThis, name));
  }
  return page;
}

test("writing calls are listed until they end, and by default none is kept", async (t) => {
  const { gateway, app, answer } = await setUp(t);
  await answer(app.Room("a").view());
  const counts: number[] = [];
  onPendingCalls(app, (calls) => counts.push(calls.length));

  const calls = [app.Room("a").post("x"), app.Room.post("y"), app.Room("b").view()];
  const listed = pendingCalls(app);
  assert.equal(pendingCalls(app), listed);
  assert.deepEqual(
    listed.map(({ className, objectId, method, args }) => [className, objectId, method, args]),
    [
      ["Room", "a", "post", ["x"]],
      ["Room", undefined, "post", ["y"]],
    ],
  );

  const ended = Promise.all(calls.map((call) => assert.rejects(call, { code: "internal" })));
  for (const _ of calls) (await gateway.next("call")).fail("internal");
  await ended;
  await eventually(() => counts.at(-1) === 0);
  assert.equal(counts[0], 2);
});

test("a retry of an unknown outcome has the same key, and ends the first promise", async (t) => {
  const { gateway, app, room, failed, fail } = await setUpKeeping(t);
  const call = room.post("x");
  const key = await fail();
  const untilMs = Number(String(key).split("-")[1]);
  assert.equal(Math.round((untilMs - Date.now()) / (10 * MINUTE_MS)), 5);

  const { error, retry } = await failed();
  assert.equal(error?.mayHaveTakenEffect, true);
  retry();
  retry();
  const sent = await gateway.next("call");
  assert.equal(sent.message.idempotency_key, key);
  sent.reply({ result: 7 });
  assert.equal(await call, 7);
  assert.deepEqual([pendingCalls(app), gateway.has("call")], [[], false]);
});

test("a call that times out without a reply is kept", async (t) => {
  const { room, failed, answer } = await setUpKeeping(t);
  await answer(room.view());
  const call = withOptions(room.post, SHORT)("x");
  const { error, discard } = await failed();
  assert.deepEqual([error?.code, error?.mayHaveTakenEffect], ["deadline", true]);
  discard();
  await assert.rejects(call, { code: "aborted", mayHaveTakenEffect: true });
});

test("final errors, read-only calls and calls that opt out are not kept", async (t) => {
  const { app, room, answer } = await setUpKeeping(t);
  const internal = { error: { code: "internal" } };
  for (const [method, reply] of [
    [room.view, internal],
    [withOptions(room.post, { keepFailedCalls: false }), internal],
    [room.post, { ...internal, replayed: true }],
    [room.post, { error: { code: "function-error" } }],
    [room.post, { error: { code: "denied" } }],
    [room.post, { error: { code: "unauthenticated" } }],
  ] as const) {
    await assert.rejects(answer(method("x"), reply), { code: reply.error.code });
    assert.deepEqual(pendingCalls(app), []);
  }
});

test("a new call follows the failed call of its object, and retries no other", async (t) => {
  const { gateway, app, room, fail, answer } = await setUpKeeping(t);
  const first = room.post("first");
  const key = await fail();
  await answer(app.Room("other").post("x"));
  assert.ok(pendingCalls(app)[0]?.error && !gateway.has("call"));

  const second = room.post("second");
  const [retried, later] = [await gateway.next("call"), await gateway.next("call")];
  assert.equal(retried.message.idempotency_key, key);
  assert.equal(later.message.after, retried.message.id);
  for (const { reply } of [retried, later]) reply({ result: null });
  await Promise.all([first, second]);
});

test("a call waits behind a failed one until that is discarded", async (t) => {
  const { gateway, room, failed, answer } = await setUpKeeping(t);
  const first = assert.rejects(room.post("first"), { code: "aborted" });
  const second = room.post("second");
  const [rejected, skipped] = [await gateway.next("call"), await gateway.next("call")];
  rejected.fail("internal");
  skipped.reply({ skipped: true });

  const { discard } = await failed();
  assert.ok(!gateway.has("call"));
  discard();
  await first;
  assert.equal(await answer(second, { result: 2 }), 2);
});

test("calls that fail offline are sent in their order when the server is back", async (t) => {
  const { gateway, app, room, failed } = await setUpKeeping(t, SHORT);
  gateway.setDown(true);
  const calls = Promise.all(["a", "b", "c"].map((text) => room.post(text)));
  const { error } = await failed(2);
  assert.deepEqual([error?.code, error?.mayHaveTakenEffect], ["unreachable", false]);
  assert.equal(status(app), "offline");

  gateway.setDown(false);
  const texts = new Map<unknown, unknown>();
  await eventually(() => {
    for (const { message, reply } of gateway.inbox.splice(0)) {
      if (!message.call) continue;
      texts.set(message.idempotency_key, message.call.payload);
      reply({ result: null });
    }
    if (status(app) === "connected") pendingCalls(app)[0]?.retry();
    return pendingCalls(app).length === 0;
  });
  await calls;
  assert.deepEqual([...texts.values()], [{ value: "a" }, { value: "b" }, { value: "c" }]);
});

test("a failed call is sent again after a reconnect", async (t) => {
  const { gateway, room, fail } = await setUpKeeping(t);
  const call = room.post("x");
  const key = await fail();
  gateway.setDown(true);
  gateway.setDown(false);
  const sent = await gateway.next("call");
  assert.equal(sent.message.idempotency_key, key);
  sent.reply({ result: 7 });
  assert.equal(await call, 7);
});

test("an unknown outcome is not retried once the server may have dropped its key", async (t) => {
  for (const idempotencyKey of [undefined, "own"]) {
    const { gateway, room, failed, fail } = await setUpKeeping(t);
    const call = withOptions(room.post, { idempotencyKey })("x");
    await fail();
    const laterMs = Date.now() + 51 * MINUTE_MS;
    const clock = t.mock.method(Date, "now", () => laterMs);
    (await failed()).retry();
    await assert.rejects(call, { code: "key-expired", mayHaveTakenEffect: true });
    assert.ok(!gateway.has("call"));
    clock.mock.restore();
  }
});

test("a call that has not run can be retried at any later time", async (t) => {
  const { gateway, room, failed } = await setUpKeeping(t);
  const call = room.post("x");
  const first = await gateway.next("call");
  first.fail("internal", { outcome: "not-run" });
  (await failed()).retry();
  const second = await gateway.next("call");
  assert.equal(second.message.idempotency_key, first.message.idempotency_key);
  second.fail("internal", { outcome: "not-run" });

  const { retry } = await failed();
  const laterMs = Date.now() + 1_000 * MINUTE_MS;
  t.mock.method(Date, "now", () => laterMs);
  retry();
  const sent = await gateway.next("call");
  assert.ok(Number(String(sent.message.idempotency_key).split("-")[1]) > laterMs);
  sent.reply({ result: 7 });
  assert.equal(await call, 7);
});

test("the optimistic update of a failed call stays until the call is discarded", async (t) => {
  const { gateway, room, failed, fail } = await setUpKeeping(t);
  const shown: unknown[] = [];
  subscribe(room.view, [], { onData: (data) => shown.push(data), onError() {} });
  (await gateway.next("live")).event("result", { result: "a" });
  await eventually(() => shown[0]);

  const post = withOptimisticUpdate(room.post, (live, text) =>
    live.updateAll(room.view, (data) => `${data}${text}`),
  );
  const call = assert.rejects(post("b"), { code: "aborted" });
  await fail();
  (await failed()).retry();
  await fail();
  assert.deepEqual(shown, ["a", "ab"]);
  (await failed()).discard();
  await call;
  assert.deepEqual(shown, ["a", "ab", "a"]);
});

for (const code of ["aborted", "closed", "user-changed"]) {
  test(`a failed call ends with ${code}, and is not sent again`, async (t) => {
    let user = "ann";
    const { gateway, app, room, failed, fail } = await setUpKeeping(t, { token: () => user });
    const controller = new AbortController();
    const call = withOptions(room.post, { signal: controller.signal })("x");
    const ended = assert.rejects(call, { code, mayHaveTakenEffect: true });
    await fail();
    const { retry } = await failed();

    user = "bob";
    if (code === "aborted") controller.abort();
    else if (code === "closed") close(app);
    else await refreshToken(app);
    await ended;
    retry();
    assert.deepEqual([pendingCalls(app), gateway.has("call")], [[], false]);
  });
}

test("a page warns before leaving only while a call is pending", async (t) => {
  const page = addPage(t);
  const { app, room, answer } = await setUpKeeping(t);
  const stop = warnBeforeLeaving(app);
  const warns = () => !page.dispatchEvent(new Event("beforeunload", { cancelable: true }));

  const before = warns();
  const call = room.post("x");
  const during = warns();
  await answer(call);
  assert.deepEqual([before, during, warns()], [false, true, false]);

  stop();
  const next = room.post("y");
  assert.equal(warns(), false);
  await answer(next);
});

test("a silent socket is given up when the browser goes offline", async (t) => {
  const page = addPage(t);
  const { gateway, app, room, answer } = await setUpKeeping(t);
  const call = room.post("x");
  await gateway.next("call");
  page.dispatchEvent(new Event("offline"));
  assert.equal(status(app), "offline");
  await answer(call);
});
