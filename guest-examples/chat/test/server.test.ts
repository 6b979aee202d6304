// The class on a real server, with the client that the page uses.
import { close, connect, createClient, subscribe } from "oprc-client";
import { TestServer } from "oprc-sdk/testing";
import { beforeAll, expect, onTestFinished, test, vi } from "vitest";

import type { Room } from "../src/index";

const HOUR_MS = 3_600_000;
vi.setConfig({ testTimeout: 120_000 });
const eventually = (read: () => unknown) => expect.poll(read, { timeout: 60_000 });

let server: TestServer;
beforeAll(async () => {
  server = await TestServer.shared();
}, 300_000);

/** Enters a room as the page does. `shown` has what the page would show. */
function enter(user: string, id: string) {
  const app = createClient<{ Room: typeof Room }>(server.as(user));
  onTestFinished(() => close(app));

  const room = app.Room(id);
  const shown: { view?: ReturnType<Room["view"]>; error?: unknown } = {};
  const onError = (error: unknown) => (shown.error = error);
  subscribe(room.view, [], { onData: (view) => (shown.view = view), onError });
  return { room, shown, connection: connect(room, { onError }) };
}

test("users see each other and their messages", async () => {
  const ann = enter("ann", "lobby");
  await eventually(() => ann.shown.view?.online).toEqual(["ann"]);
  const bob = enter("bob", "lobby");
  await eventually(() => ann.shown.view?.online).toEqual(["ann", "bob"]);

  await bob.room.say("hello");
  bob.connection.close();
  await eventually(() => ann.shown.view).toEqual({
    messages: [{ author: "bob", text: "hello", sentAt: expect.any(Date) }],
    online: ["ann"],
  });
});

test("only an operator can ban, and that ends an open page", async () => {
  const eve = enter("eve", "quiet");
  await eventually(() => eve.shown.view?.online).toEqual(["eve"]);
  await expect(server.as("eve").object<Room>("Room", "quiet").ban("ann")).rejects.toThrow("denied");

  const room = server.object<Room>("Room", "quiet");
  await room.ban("eve");
  await eventually(() => eve.shown.error).toMatchObject({ code: "denied" });
  await expect(eve.room.say("hello")).rejects.toMatchObject({ code: "denied" });
  await eventually(() => room.view()).toEqual({ messages: [], online: [] });
});

test("a room forgets its messages a day after the last one", async () => {
  const room = server.as("ann").object<Room>("Room");
  for (const text of ["hello", "anyone?"]) {
    await room.say(text);
    await server.advance(23 * HOUR_MS);
  }
  expect((await room.view()).messages).toHaveLength(2);
  await server.advance(HOUR_MS);
  expect((await room.view()).messages).toEqual([]);
});
