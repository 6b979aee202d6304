import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import {
  onDeployment,
  subscribe,
  subscribeList,
  withOptimisticUpdate,
  withOptions,
} from "../src/index.js";
import { applyPatch } from "../src/patch.js";
import { eventually, setUp } from "./gateway.js";

declare class Room {
  post(text: string): void;
  view(): { text: string }[];
}

/** A subscription whose first result has one item. */
async function watch(t: TestContext) {
  const { gateway, app } = await setUp<{ Room: typeof Room }>(t);
  const room = app.Room("a");
  const shown: { text: string }[][] = [];
  subscribe(room.view, [], { onData: (data) => shown.push(data) });
  const stream = await gateway.next("live");
  stream.event("result", { result: [{ text: "a" }], tag: "0", class_version: 1 });
  await eventually(() => shown[0]);

  let tag = 0;
  const add = (path: string, text: string) => {
    const patch = [{ op: "add", path, value: { text } }];
    stream.event("patch", { patch, base: `${tag}`, tag: `${++tag}`, class_version: 1 });
  };
  const texts = () => shown.map((items) => items.map(({ text }) => text).join(""));
  const post = withOptimisticUpdate(room.post, (live, text) =>
    live.updateAll(room.view, (items) => [...items, { text }]),
  );
  return { gateway, app, room, stream, shown, add, texts, post };
}

test("unchanged parts keep their identity, after a patch and after a whole result", async (t) => {
  const { stream, shown, add } = await watch(t);
  add("/0", "front");
  assert.equal((await eventually(() => shown[1]))[1], shown[0]![0]);

  stream.event("result", { result: [{ text: "other" }, { text: "a" }], class_version: 1 });
  assert.equal((await eventually(() => shown[2]))[1], shown[0]![0]);
});

test("a patch changes neither its base nor a prototype", () => {
  const base = { "a/b": [1, 2], gone: 1 };
  const patched = applyPatch(base, [
    { op: "remove", path: "/a~1b/0" },
    { op: "remove", path: "/gone" },
    { op: "add", path: "/__proto__", value: { x: 1 } },
  ]);
  assert.equal(JSON.stringify(patched), '{"a/b":[2],"__proto__":{"x":1}}');
  assert.deepEqual(base, { "a/b": [1, 2], gone: 1 });
});

test("a patch for another base opens the subscription again", async (t) => {
  const { gateway, stream, texts } = await watch(t);
  stream.event("patch", { patch: [{ op: "remove", path: "/0" }], base: "other", tag: "1" });
  await gateway.next("live");
  assert.deepEqual(texts(), ["a"]);
});

test("a call ends when the listeners have the results before its reply", async (t) => {
  const { gateway, room, add, texts } = await watch(t);
  const posted = room.post("b").then(texts);
  const call = await gateway.next("call");
  assert.equal(call.message.sync, true);
  add("/1", "b");
  call.reply({ result: null });
  assert.deepEqual(await posted, ["a", "ab"]);
});

test("an optimistic update is never applied twice, and is undone if its call fails", async (t) => {
  const { gateway, add, texts, post } = await watch(t);
  const calls = [post("b"), assert.rejects(post("x")), post("c")];
  assert.deepEqual(texts(), ["a", "ab", "abx", "abxc"]);

  add("/1", "b");
  (await gateway.next("call")).reply({ result: null });
  (await gateway.next("call")).fail("denied");
  await Promise.all(calls.slice(0, 2));
  add("/2", "c");
  add("/0", "+");
  (await gateway.next("call")).reply({ result: null });
  await calls[2];
  assert.deepEqual(texts().slice(4), ["abc", "+abc"]);
});

test("a page learns of a deployment from its live methods", async (t) => {
  const { gateway, app, stream } = await watch(t);
  let deployed: string | undefined;
  onDeployment(app, (name) => (deployed = name));
  gateway.description.version = 2;
  stream.event("patch", { patch: [], base: "0", tag: "0", class_version: 2 });
  assert.equal(await eventually(() => deployed), "Room");
});

test("a list stays live while it loads more, and is always the result of one run", async (t) => {
  type Classes = { Room: new () => { view(limit: number): number[] } };
  const { gateway, app } = await setUp<Classes>(t);
  const shown: string[] = [];
  const list = subscribeList(app.Room("a").view, [], 2, {
    onData: ({ items, hasMore }) => shown.push(`${items.join("")}${hasMore ? "..." : ""}`),
  });
  const short = await gateway.next("live");
  short.event("result", { result: [1, 2] });
  await eventually(() => shown[0]);

  assert.deepEqual([list.loadMore(), list.loadMore()], [true, false]);
  (await gateway.next("live")).fail("invalid");
  await eventually(() => list.loadMore());
  const long = await gateway.next("live");
  assert.deepEqual(long.message.live?.payload, { value: 4 });
  short.event("result", { result: [0, 1] });
  long.event("result", { result: [0, 1, 2] });
  assert.equal((await gateway.next("unsubscribe")).message.id, short.message.id);
  assert.deepEqual(shown, ["12...", "12...", "01...", "012"]);
});

test("a plain call also waits for the results that an optimistic one holds back", async (t) => {
  const { gateway, room, add, texts, post } = await watch(t);
  const plain = room.post("b").then(() => texts().at(-1));
  const optimistic = post("c");
  add("/1", "b");
  (await gateway.next("call")).reply({ result: null });
  add("/2", "c");
  (await gateway.next("call")).reply({ result: null });
  assert.deepEqual([await plain, await optimistic], ["abc", null]);
});

test("a call follows an aborted one that can still run", async (t) => {
  const { gateway, room } = await watch(t);
  const controller = new AbortController();
  const calls = [room.post("a"), withOptions(room.post, { signal: controller.signal })("b")];
  const [first, aborted] = [await gateway.next("call"), await gateway.next("call")];
  controller.abort();
  await assert.rejects(calls.pop()!, { code: "aborted" });

  calls.push(room.post("c"));
  const last = await gateway.next("call");
  assert.equal(last.message.after, aborted.message.id);
  for (const call of [first, last]) call.reply({ result: null });
  await Promise.all(calls);
});

test("a visitor's call of a method for users fails at once, and the socket stays", async (t) => {
  const { gateway, room, add, shown } = await watch(t);
  const refused = assert.rejects(room.post("b"), { code: "unauthenticated" });
  (await gateway.next("call")).fail("unauthenticated");
  await refused;
  add("/1", "c");
  await eventually(() => shown[1]);
});

test("the function `token` learns that its token was refused", async (t) => {
  let token = "old";
  const { gateway, app, answer } = await setUp(t, {
    token: ({ wasRefused }) => (token = wasRefused ? "new" : token),
  });
  subscribe(app.Room("a").view, [], { onData() {}, onError() {} });
  (await gateway.next("live")).fail("unauthenticated");
  assert.equal((await gateway.next("live")).token, "new");
  await answer(app.Room.view());
});

test("a function `token` that never answers is asked again", async (t) => {
  let questions = 0;
  const token = () => (questions++ === 0 ? new Promise<string>(() => {}) : Promise.resolve("ann"));
  const { app, answer } = await setUp(t, { token });
  await answer(app.Room.view());
  assert.equal(questions, 2);
});
