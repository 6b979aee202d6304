// Refused tokens, and functions `token` that throw.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import {
  onStatus,
  pendingCalls,
  refreshToken,
  status,
  subscribe,
  withOptions,
  type ClientOptions,
} from "../src/index.js";
import { eventually, jwt, setUp } from "./gateway.js";

/** A client of Ann with a subscription. Its function `token` throws while it has no token. */
async function watch(t: TestContext, options?: ClientOptions) {
  const provider: { token?: string; questions: number } = { token: jwt("ann"), questions: 0 };
  const token = async () => {
    provider.questions += 1;
    if (!provider.token) throw new TypeError("Failed to fetch");
    return provider.token;
  };
  const all = await setUp(t, { token, ...options });
  const room = all.app.Room("a");
  const seen: unknown[] = [];
  subscribe(room.view, [], {
    onData: (data) => seen.push(data),
    onError: ({ code }) => seen.push(code),
  });
  const stream = await all.gateway.next("live");
  stream.event("result", { result: "data" });
  await eventually(() => seen[0]);
  const reaches = (wanted: string) => eventually(() => status(all.app) === wanted);
  return { ...all, provider, room, seen, stream, reaches };
}

test("a refused token is reported until the user has signed in again", async (t) => {
  const { gateway, app, provider, room, seen, stream, reaches } = await watch(t, {
    keepFailedCalls: true,
  });
  gateway.refusedTokens.add(provider.token);
  stream.fail("unauthenticated");
  await reaches("unauthenticated");
  const changes: string[] = [];
  onStatus(app, (it) => changes.push(it));

  const call = room.post("x");
  assert.equal((await eventually(() => pendingCalls(app)[0]?.error)).code, "unauthenticated");
  assert.deepEqual(seen, ["data", "unauthenticated"]);

  provider.token = jwt("ann", 1);
  const sent = await gateway.next("call");
  assert.equal(sent.token, provider.token);
  (await gateway.next("live")).event("result", { result: "again" });
  sent.reply({ result: 7 });
  assert.equal(await call, 7);
  await eventually(() => seen.at(-1) === "again");
  assert.deepEqual(changes, ["connected"]);
});

test("a call with a refused fixed token is not kept, because nothing can renew it", async (t) => {
  const { gateway, app } = await setUp(t, { token: "key", keepFailedCalls: true });
  gateway.refusedTokens.add("key");
  await assert.rejects(app.Room("a").post("x"), { code: "unauthenticated" });
  assert.equal(status(app), "unauthenticated");
});

test("a call over HTTP renews its refused token, and keeps its key", async (t) => {
  let serial = 0;
  const { gateway, app } = await setUp(t, {
    token: ({ wasRefused }) => jwt("ann", wasRefused ? ++serial : serial),
  });
  const view = app.Room.view();
  (await gateway.next("call")).reply({ result: null });
  await view;

  gateway.refusedTokens.add(jwt("ann"));
  await app.Room("a").post("x".repeat(70_000));
  const key = gateway.posts[0]?.key;
  assert.deepEqual(gateway.posts, [
    { token: jwt("ann", 0), key },
    { token: jwt("ann", 1), key },
  ]);
});

test("a function `token` that throws while offline is no sign-out", async (t) => {
  const { gateway, app, provider, room, seen, answer, reaches } = await watch(t);
  provider.token = undefined;
  gateway.setDown(true);
  await reaches("offline");

  const call = room.post("x");
  const hasty = withOptions(room.post, { timeoutMs: 100 })("y");
  const joined: unknown[] = [];
  subscribe(room.view, [], { onData: (it) => joined.push(it), onError: (it) => joined.push(it) });
  await assert.rejects(hasty, { code: "unreachable", mayHaveTakenEffect: false });
  await assert.rejects(refreshToken(app), { code: "unreachable" });
  assert.equal(status(app), "offline");

  provider.token = jwt("ann", 1);
  gateway.setDown(false);
  (await gateway.next("live")).event("result", { result: "data" });
  assert.equal(await answer(call, { result: 7 }), 7);
  await eventually(() => joined[0]);
  assert.deepEqual([seen, joined, status(app)], [["data"], ["data"], "connected"]);
});

test("a call that waits for a token does not run as the next user", async (t) => {
  const { gateway, provider, room } = await watch(t);
  provider.token = undefined;
  gateway.setDown(true);
  const asked = provider.questions;
  const call = assert.rejects(room.post("x"), { code: "user-changed", mayHaveTakenEffect: false });
  await eventually(() => provider.questions > asked);

  provider.token = jwt("bob");
  await call;
});

test("a function `token` that throws while online is reported until it answers", async (t) => {
  const { app, provider, room, seen, answer } = await watch(t);
  provider.token = undefined;
  await assert.rejects(room.post("x"), { code: "unauthenticated" });
  assert.equal(status(app), "unauthenticated");

  provider.token = jwt("ann");
  await answer(room.post("x"));
  assert.deepEqual([seen, status(app)], [["data"], "connected"]);
});

test("a sign-out that throws while offline applies when the server is back", async (t) => {
  const { gateway, app, provider, seen } = await watch(t);
  provider.token = undefined;
  gateway.setDown(true);
  await assert.rejects(refreshToken(app), { code: "unreachable" });

  gateway.setDown(false);
  await eventually(() => seen.includes("user-changed"));
  assert.deepEqual(seen.slice(0, 2), ["data", "user-changed"]);
});

test("the late answer to a refresh does not sign the next user out", async (t) => {
  let give!: (token: string) => void;
  let token = new Promise<string>((resolve) => (give = resolve));
  const { app, answer } = await setUp(t, { token: () => token });
  const late = refreshToken(app);
  token = Promise.resolve("bob");
  await refreshToken(app);
  const call = app.Room("a").post("x");

  give("ann");
  await assert.rejects(late, { code: "user-changed" });
  assert.equal(await answer(call, { result: 7 }), 7);
});
