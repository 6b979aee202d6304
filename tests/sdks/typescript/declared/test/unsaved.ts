// The pending calls and the status of `oprc-client`, against a real server behind a faulty network.
// Like those of client.ts, these tests run before the clock is moved.
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

import { close, createClient, pendingCalls, status, subscribe, withOptions } from "oprc-client";
import type { ClientOptions } from "oprc-client";
import { TestServer } from "oprc-sdk/testing";
import { expect, onTestFinished, test, vi } from "vitest";

type Classes = typeof import("../src/index");

vi.setConfig({ testTimeout: 120_000 });

const eventually = <T>(read: () => T) => expect.poll(read, { timeout: 100_000 });

/** A TCP proxy in front of the server. */
async function startProxy(server: TestServer) {
  const { hostname, port } = new URL(server.url);
  const sockets = new Set<Socket>();
  let state: "up" | "losing responses" | "down" = "up";

  const listener = createServer((client) => {
    if (state === "down") return void client.destroy();
    const upstream = connect(Number(port), hostname);
    client.pipe(upstream);
    upstream.on("data", (bytes) => state === "up" && client.write(bytes));
    for (const socket of [client, upstream]) {
      sockets.add(socket);
      socket.on("error", () => {});
      socket.on("close", () => [client, upstream].forEach((it) => it.destroy()));
    }
  });
  const set = (next: typeof state) => {
    state = next;
    if (next === "down") for (const socket of sockets) socket.destroy();
  };
  onTestFinished(() => {
    set("down");
    listener.close();
  });

  await once(listener.listen(0, "127.0.0.1"), "listening");
  return { url: `http://127.0.0.1:${(listener.address() as AddressInfo).port}`, set };
}

/** A client that keeps its failed calls behind a proxy, and a client without the proxy. */
async function setUp(token?: ClientOptions["token"]) {
  const server = await TestServer.shared();
  const proxy = await startProxy(server);
  const timeoutMs = 100_000;
  const app = createClient<Classes>({ url: proxy.url, token, timeoutMs, keepFailedCalls: true });
  onTestFinished(() => close(app));
  const direct = createClient<Classes>({ url: server.url, timeoutMs });
  const errors = () => pendingCalls(app).map(({ error }) => error);
  /** Waits until no call is pending, and retries the calls that time out on an open connection. */
  const saveAll = () =>
    eventually(() => {
      for (const { error, retry } of pendingCalls(app)) if (error?.code === "deadline") retry();
      return errors();
    }).toEqual([]);
  return { server, proxy, app, direct, errors, saveAll };
}

test("retried calls whose responses were lost take effect once and in order", async () => {
  const { proxy, app, direct, errors, saveAll } = await setUp();
  const id = "unsaved lost";
  await app.Stock(id).add(0);
  const add = withOptions(app.Stock(id).add, { timeoutMs: 500 });

  proxy.set("losing responses");
  const calls = [add(1), add(10)];
  await eventually(() => direct.Stock(id).add(0)).toBe(11);
  const unknown = { mayHaveTakenEffect: true };
  await eventually(errors).toMatchObject([unknown, unknown]);

  // The lost responses were whole messages, so the socket can go on.
  proxy.set("up");
  await saveAll();
  expect(await Promise.all(calls)).toEqual([1, 11]);
  expect(await direct.Stock(id).add(0)).toBe(11);
});

test("a silent connection becomes offline, and its calls are saved when it is back", async () => {
  const { proxy, app, direct, errors, saveAll } = await setUp();
  const id = "unsaved silent";
  await app.Stock(id).add(0);
  const add = withOptions(app.Stock(id).add, { timeoutMs: 2_000 });

  proxy.set("losing responses");
  const sent = app.Stock(id).add(1);
  await eventually(() => status(app)).toBe("offline");
  proxy.set("down");
  const [discarded, kept] = [add(10), add(100)];
  const unsent = { code: "unreachable", mayHaveTakenEffect: false };
  await eventually(errors).toMatchObject([undefined, unsent, unsent]);
  pendingCalls(app)[1]!.discard();
  await expect(discarded).rejects.toMatchObject({ code: "aborted", mayHaveTakenEffect: false });

  proxy.set("up");
  await saveAll();
  expect([await sent, await kept]).toEqual([1, 101]);
  expect([await direct.Stock(id).add(0), status(app)]).toEqual([101, "connected"]);
});

test("a token that expires offline is reported, and a sign-in saves the waiting call", async () => {
  let token: string | undefined;
  const { server, proxy, app, errors, saveAll } = await setUp(() => {
    if (!token) throw new TypeError("Failed to fetch");
    return token;
  });
  const tokenFor = (seconds: number) =>
    server.as({ sub: "ann", exp: Math.ceil(Date.now() / 1_000) + seconds }).token;
  token = tokenFor(3_600);
  const club = app.Club("unsaved token");
  await club.setUp();
  const seen: unknown[] = [];
  const onData = ({ notes }: { notes: string[] }) => seen.push(notes.includes("watched"));
  subscribe(club.view, [], { onData, onError: ({ code }) => seen.push(code) });
  await eventually(() => seen).toEqual([false]);

  proxy.set("down");
  token = undefined;
  const call = withOptions(club.plan, { timeoutMs: 2_000 })();
  await eventually(errors).toMatchObject([{ code: "unreachable" }]);
  expect([status(app), seen]).toEqual(["offline", [false]]);

  token = tokenFor(-3_600);
  proxy.set("up");
  await eventually(() => status(app)).toBe("unauthenticated");
  await eventually(errors).toMatchObject([{ code: "unauthenticated" }]);

  token = tokenFor(3_600);
  await saveAll();
  await call;
  await eventually(() => seen.at(-1)).toBe(true);
  expect([status(app), seen.slice(0, 2)]).toEqual(["connected", [false, "unauthenticated"]]);
});
