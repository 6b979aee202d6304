import assert from "node:assert/strict";
import { test } from "node:test";

import { connect, subscribe, type Method } from "../src/index.js";
import { eventually, setUp } from "./gateway.js";

/** Collects the results of a subscription, and the codes of its errors. */
function watch(method: Method<[unknown?], unknown>, ...args: [unknown?]) {
  const seen: unknown[] = [];
  const stop = subscribe(method, args, {
    onData: (data) => seen.push(data),
    onError: ({ code }) => seen.push(code),
  });
  const sees = async (...expected: unknown[]) => {
    await eventually(() => seen.length >= expected.length);
    assert.deepEqual(seen, expected);
  };
  return { seen, sees, stop };
}

test("equal subscriptions share a stream, which outlives its socket", async (t) => {
  const { gateway, app } = await setUp(t);
  const first = watch(app.Room("a").view, { since: new Date(0) });
  const lost = await gateway.next("live");
  lost.event("result", { result: 1 });
  await first.sees(1);
  const second = watch(app.Room("a").view, { since: new Date(0) });
  await second.sees(1);
  first.stop();

  lost.disconnect();
  const stream = await gateway.next("live");
  stream.event("result", { result: 1 });
  stream.event("failure", { code: "trap" });
  stream.event("result", { result: 1 });
  await second.sees(1, "trap", 1);
  await first.sees(1);
  second.stop();
  assert.equal((await gateway.next("unsubscribe")).message.id, stream.message.id);
});

test("the next user does not get the shared result of the previous one", async (t) => {
  let user = "ann";
  const { gateway, app } = await setUp(t, { token: async () => user });
  const early = watch(app.Room("a").view);
  (await gateway.next("live")).event("result", { result: "ann" });
  await early.sees("ann");

  user = "bob";
  const late = watch(app.Room("a").view);
  const stream = await gateway.next("live");
  stream.event("result", { result: stream.token });
  await early.sees("ann", "user-changed", "bob");
  assert.ok(late.seen.includes("bob") && !late.seen.includes("ann"));
});

test("a refusal that arrives after the user's write is not the last word", async (t) => {
  const { gateway, app, answer } = await setUp(t);
  const view = watch(app.Room("a").view);
  const refused = await gateway.next("live");
  await answer(app.Room("a").post("create"));
  refused.fail("denied");
  (await gateway.next("live")).event("result", { result: 1 });
  await view.sees(1);
});

test("a subscription that overtakes the call that grants access reports no refusal", async (t) => {
  const { gateway, app, answer } = await setUp(t);
  const creation = app.Room("a").post("create");
  const view = watch(app.Room("a").view);
  (await gateway.next("live")).fail("denied");
  await answer(creation);
  (await gateway.next("live")).event("result", { result: 1 });
  await view.sees(1);
});

test("further writes do not hide a refusal", async (t) => {
  const { gateway, app, answer } = await setUp(t);
  const view = watch(app.Room("a").view);
  for (const text of ["first", "second"]) {
    const refused = await gateway.next("live");
    await answer(app.Room("a").post(text));
    refused.fail("denied");
  }
  (await gateway.next("live")).event("result", { result: 1 });
  await view.sees("denied", 1);
});

test("a connection returns only when its deleted object exists again", async (t) => {
  const { gateway, app, answer } = await setUp(t);
  const connection = connect(app.Room("a"), { onError() {} });
  const stream = await gateway.next("connect");
  stream.event("open", { connection: "1" });
  stream.event("end", { reason: "deleted" });
  await answer(app.Room("a").post("delete"), { version: 0 });
  await answer(app.Room("b").post("other"), { version: 1 });
  await answer(app.Room("a").view());
  assert.ok(!gateway.has("connect"));
  assert.throws(() => connection.send("x"), { code: "deleted" });

  await answer(app.Room("a").post("create"), { version: 1 });
  await gateway.next("connect");
});

test("a waiting message is not sent for the next user", async (t) => {
  let user = "ann";
  const { gateway, app } = await setUp(t, { token: () => user });
  const connection = connect(app.Room("a"), { onOpen: () => connection.send(user) });
  connection.send(user);
  const lost = await gateway.next("connect");
  user = "bob";
  lost.disconnect();
  (await gateway.next("connect")).event("open", { connection: "1" });
  assert.deepEqual((await gateway.next("send")).message.send, { text: "bob" });
});

test("a connection opens again after a message has failed", async (t) => {
  const { gateway, app } = await setUp(t);
  const codes: string[] = [];
  connect(app.Room("a"), { onError: ({ code }) => codes.push(code) });
  const stream = await gateway.next("connect");
  stream.event("open", { connection: "1" });
  stream.fail("function-error");
  await gateway.next("connect");
  assert.deepEqual(codes, ["function-error"]);
});
