// The package `oprc-client` of a new project, against a real server. These tests run before
// those of index.test.ts, which move the clock by which tokens expire.
import {
  connect,
  createClient,
  onStatus,
  resumeOutput,
  streamOutput,
  subscribe,
} from "oprc-client";
import type { ClientOptions, Method } from "oprc-client";
import { TestServer } from "oprc-sdk/testing";
import { beforeAll, expect, onTestFinished, test, vi } from "vitest";

import type { Rich, Simple } from "../src/index";

vi.setConfig({ testTimeout: 120_000 });

let server: TestServer;
beforeAll(async () => {
  server = await TestServer.shared();
}, 300_000);

const client = (token?: ClientOptions["token"]) =>
  createClient<typeof import("../src/index")>({ url: server.url, token, timeoutMs: 100_000 });

const eventually = <T>(read: () => T) => expect.poll(read, { timeout: 100_000 });

/** Collects the results of a subscription, and the codes of its errors. */
function watch<R>(method: Method<[], R>) {
  const seen: (R | string)[] = [];
  const onData = (data: R) => seen.push(data);
  onTestFinished(subscribe(method, [], { onData, onError: ({ code }) => seen.push(code) }));
  return seen;
}

const at = new Date("2026-12-24T18:00:00.123Z");
const simple: Simple = {
  at,
  tags: new Set(["b", "a"]),
  data: new Uint8Array([0, 255]),
  kind: "dark-green",
  pair: [-0, null],
};
const rich: Rich = {
  unitPrice: { cents: 2n ** 70n + 1n },
  status: "IN_PROGRESS",
  byDay: new Map([[7, at]]),
  either: at,
  anything: [at, 1n, 1e20, undefined, new Map([["a", simple]]), { $type: "set", $value: [] }],
  tree: { name: at.toISOString(), children: [{ name: "", children: [] }] },
};

test("values come back with the types of the source", async () => {
  const app = client();
  const stock = app.Stock("client values");
  expect(await stock.kept()).toBe(undefined);
  await stock.keep(simple, rich);
  expect(await stock.kept()).toStrictEqual([simple, rich]);
  await expect(stock.refuse({ at })).rejects.toMatchObject({ payload: { at } });

  const shop = app.Shop("client values");
  expect([await shop.größe_2(), await shop.größe_2(4, 5)]).toEqual([0, 2]);
  expect(await shop.defaults(undefined, { size: 2 })).toEqual(["default", 2]);
  expect(await shop.defaults(null)).toEqual([null, 1]);
  const large = ["ä".repeat(40_000), at];
  expect(await shop.echo(large)).toEqual(large);
});

test("calls take effect once and in order through a crash, and a subscription goes on", async () => {
  const stock = client().Stock("client crash");
  const seen = watch(stock.kept);
  await eventually(() => seen).toEqual([undefined]);

  await server.crashAt("after-turn");
  expect(await Promise.all([1, 10, 100].map((by) => stock.add(by)))).toEqual([1, 11, 111]);
  await stock.keep(simple, rich);
  await eventually(() => seen).toEqual([undefined, [simple, rich]]);
});

test("a page follows the creation and deletion of its object", async () => {
  const club = client("dev.ann").Club("client life");
  const seen = watch(club.view);
  const heard: unknown[] = [];
  const connection = connect(club, {
    onOpen: () => connection.send("hello"),
    onMessage: (message) => heard.push(message),
    onError() {},
  });
  onTestFinished(connection.close);
  await eventually(() => seen).toEqual(["denied"]);

  for (const greetings of [["hello"], ["hello", "hello"]]) {
    await club.setUp();
    await eventually(() => seen.at(-1)).toMatchObject({ online: [{ user: "ann" }] });
    await eventually(() => heard).toEqual(greetings);
    await club.dissolve(false);
    await eventually(() => seen.at(-1)).toBe("deleted");
  }
});

test("a subscription outlives its first token, which is then refused", async () => {
  // The gateway accepts a token for 30 seconds after its expiry.
  const token = (seconds: number) =>
    server.as({ sub: "ann", exp: Math.ceil(Date.now() / 1_000) - 30 + seconds }).token!;
  await client("dev.ann").Club("client token").setUp();
  const first = token(12);
  const tokens = [first];
  const app = client(() => tokens.pop() ?? token(3_600));
  const changes: string[] = [];
  onStatus(app, (status) => changes.push(status));
  const seen = watch(app.Club("client token").view);

  const stale = client(first);
  await eventually(() => stale.Club.me().catch(({ code }) => code)).toBe("unauthenticated");
  await client("dev.ann").Club("client token").plan();
  await eventually(() => seen.at(-1)).toMatchObject({ notes: expect.arrayContaining(["reply"]) });
  expect(changes).toEqual(["connecting", "connected"]);
});

test("each call is one of the user who is signed in", async () => {
  let user = "ann";
  const app = client(async () => `dev.${user}`);
  await app.Club("client users").setUp();
  user = "bob";
  expect((await app.Club.me()).id).toBe("bob");
  for (const call of [app.Club("client users").view, app.Club.motto]) {
    await expect(call()).rejects.toMatchObject({ code: "denied", mayHaveTakenEffect: false });
  }
});

test("a workflow gives its result, and can be cancelled", async () => {
  const jobs = client().Jobs("client workflows");
  expect(await (await jobs.bytes(simple.data)).result()).toEqual(simple.data);

  const waiting = await jobs.waitForGo();
  await waiting.cancel();
  await expect(waiting.result()).rejects.toMatchObject({ code: "conflict" });
});

test("the output of a call's tasks ends with their failure, and can be read again", async () => {
  const jobs = client().Jobs("client output");
  const idempotencyKey = "output";
  for (const outputs of [
    streamOutput(jobs.start, [simple, rich], { idempotencyKey }),
    resumeOutput(jobs, idempotencyKey),
  ]) {
    expect((await outputs.next()).value).toMatchObject({ task: "copy", payload: "client output" });
    await expect(outputs.next()).rejects.toMatchObject({ code: "function-error" });
  }
});
