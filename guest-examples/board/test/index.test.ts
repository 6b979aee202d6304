// The rules of the board, on a real server that treats made-up users as production does.
import { TestServer } from "oprc-sdk/testing";
import { beforeAll, beforeEach, expect, test, vi } from "vitest";

import type { Board } from "../src/index";

const HOUR_MS = 3_600_000;
const DENIED = { code: "denied" };
vi.setConfig({ testTimeout: 120_000, hookTimeout: 300_000 });

let server: TestServer;
let id: string;
const as = (user: string) => server.as(user).object<Board>("Board", id);
const boardsOf = (user: string) => server.as(user).functions<typeof Board>("Board").mine();

beforeAll(async () => {
  server = await TestServer.shared();
});

beforeEach(async () => {
  id = crypto.randomUUID();
  await as("ann").create("Launch");
  await as("ann").invite("bob");
});

test("members share the cards", async () => {
  const card = await as("bob").addCard("Write the guide");
  await as("ann").moveCard(card.id, "done");
  expect((await as("bob").view()).cards).toMatchObject([{ author: "bob", column: "done" }]);

  await as("ann").removeCard(card.id);
  await expect(as("bob").moveCard(card.id, "todo")).rejects.toThrow("This card was removed.");
});

test("a stranger cannot find, read, change or take the board", async () => {
  expect(await boardsOf("eve")).toEqual([]);
  await expect(as("eve").view()).rejects.toMatchObject(DENIED);
  await expect(as("eve").addCard("Spam")).rejects.toMatchObject(DENIED);
  await expect(as("eve").create("Mine")).rejects.toMatchObject(DENIED);
});

test("only the owner manages the board", async () => {
  await expect(as("bob").invite("eve")).rejects.toMatchObject(DENIED);
  await expect(as("bob").removeMember("ann")).rejects.toMatchObject(DENIED);
  await expect(as("bob").delete()).rejects.toMatchObject(DENIED);
});

test("a removed member loses the board", async () => {
  expect(await boardsOf("bob")).toContainEqual({ id, title: "Launch" });
  await as("ann").removeMember("bob");
  expect(await boardsOf("bob")).not.toContainEqual({ id, title: "Launch" });
  await expect(as("bob").view()).rejects.toMatchObject(DENIED);
});

test("not even the owner can speak for the webhook", async () => {
  await expect(as("ann").receive("1", "Forged")).rejects.toMatchObject(DENIED);
});

test("a reminder becomes due at its latest time", async () => {
  const card = await as("ann").addCard("Record a demo");
  const isDue = async () => (await as("bob").view()).cards[0].reminder?.isDue;
  await as("ann").remind(card.id, new Date(+card.createdAt + HOUR_MS));
  await as("ann").remind(card.id, new Date(+card.createdAt + 2 * HOUR_MS));

  await server.advance(HOUR_MS);
  expect(await isDue()).toBe(false);
  await server.advance(HOUR_MS);
  expect(await isDue()).toBe(true);
});

test("a deleted board leaves nothing to the next owner of its id", async () => {
  await as("ann").addCard("Secret");
  await as("ann").delete();

  await as("eve").create("Mine");
  expect(await as("eve").view()).toMatchObject({ members: [{ id: "eve" }], cards: [] });
});
