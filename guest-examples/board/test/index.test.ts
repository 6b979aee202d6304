// The rules of the board, on a real server that treats made-up users as production does.
import { TestServer } from "oprc-sdk/testing";
import { Webhook } from "standardwebhooks";
import { afterAll, beforeAll, beforeEach, expect, test, vi } from "vitest";

import type { Board } from "../src/index";
import { startBucket } from "./bucket";

const HOUR_MS = 3_600_000;
const WEBHOOK_SECRET = btoa("secret");
const DENIED = { code: "denied" };
vi.setConfig({ testTimeout: 120_000, hookTimeout: 300_000 });

let server: TestServer;
let bucket: Set<string>;
let id: string;
const as = (user: string) => server.as(user).object<Board>("Board", id);
const boards = (user: string) => server.as(user).functions<typeof Board>("Board");
const cards = async () => (await as("ann").view()).cards;
const objectUrl = () => `${server.url}/api/v1/classes/Board/objects/${id}`;
const storedState = async () => (await fetch(objectUrl())).text();

/** Starts an upload, and returns the file's key and a function that sends the bytes. */
async function startUpload(card: string) {
  const { key, url } = await as("bob").startUpload(card, "plan.txt", 4);
  return { key, send: () => fetch(url, { method: "PUT", body: "plan" }) };
}

async function attach(card: string): Promise<string> {
  const { key, send } = await startUpload(card);
  await send();
  await as("bob").finishUpload(card, key);
  return key;
}

/** Returns the status of the response. */
async function sendWebhook(title: string): Promise<number> {
  const body = JSON.stringify({ board: id, title });
  const delivery = crypto.randomUUID();
  // Other tests advance the server's clock, and the creation time of a card shows that clock.
  const clock = server.as("dan").object<Board>("Board");
  await clock.create("Clock");
  const now = (await clock.addCard("Now")).createdAt;
  const headers = {
    "webhook-id": delivery,
    "webhook-timestamp": String(Math.floor(+now / 1000)),
    "webhook-signature": new Webhook(WEBHOOK_SECRET).sign(delivery, now, body),
  };
  return (await server.fetch("Board", "/webhook", { method: "POST", headers, body })).status;
}

beforeAll(async () => {
  const { keys, project } = await startBucket();
  bucket = keys;
  server = await TestServer.start(project);
  await server.setSecret("Board", "S3_SECRET", "any");
  await server.setSecret("Board", "WEBHOOK_SECRET", WEBHOOK_SECRET);
});

afterAll(() => server.stop());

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
  expect(await boards("eve").mine()).toEqual([]);
  expect(await boards("eve").isMine(id)).toBe(false);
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
  expect(await boards("bob").isMine(id)).toBe(true);
  await as("ann").removeMember("bob");
  expect(await boards("bob").isMine(id)).toBe(false);
  await expect(as("bob").view()).rejects.toMatchObject(DENIED);
});

test("a member can leave, but not the owner", async () => {
  await as("bob").leave();
  await expect(as("bob").view()).rejects.toMatchObject(DENIED);
  await expect(as("ann").leave()).rejects.toThrow("The owner cannot leave the board.");
});

test("the list of boards has pages and a search", async () => {
  for (const title of ["Spring sale", "Audit", "Autumn sale"]) {
    await server.as("cy").object<Board>("Board").create(title);
  }
  const titles = async (search: string, limit: number) =>
    (await boards("cy").mine(search, limit)).map(({ title }) => title);
  expect(await titles("", 2)).toEqual(["Audit", "Autumn sale"]);
  expect(await titles("SAL", 2)).toEqual(["Autumn sale", "Spring sale"]);
});

test("an edit does not overwrite a title that its author has not seen", async () => {
  const card = await as("ann").addCard("Draft");
  await as("ann").renameCard(card.id, "By Ann", "Draft");
  await expect(as("bob").renameCard(card.id, "By Bob", "Draft")).rejects.toThrow("“By Ann”");

  await as("bob").renameCard(card.id, " By Bob ", "By Ann");
  expect(await cards()).toMatchObject([{ title: "By Bob" }]);
});

test("a title is neither blank nor too long, also from the webhook", async () => {
  const card = await as("ann").addCard("Draft");
  for (const title of [" \n", "x".repeat(201)]) {
    await expect(as("ann").addCard(title)).rejects.toThrow("1 to 200 characters");
    await expect(as("ann").renameCard(card.id, title, "Draft")).rejects.toThrow("1 to 200");
    expect(await sendWebhook(title)).toBe(400);
  }
  expect(await sendWebhook("Fix the build")).toBe(204);
  expect(await cards()).toMatchObject([{ title: "Draft" }, { title: "Fix the build" }]);
});

test("a removed card can be restored with its files for an hour", async () => {
  const card = await as("ann").addCard("Draft");
  const key = await attach(card.id);
  await as("ann").removeCard(card.id);
  expect(await cards()).toMatchObject([{ isRemoved: true }]);
  await as("ann").restoreCard(card.id);
  await server.advance(HOUR_MS);
  expect(await cards()).toMatchObject([{ isRemoved: false, files: [{ key }] }]);
  expect(bucket).toContain(key);

  await as("ann").removeCard(card.id);
  await server.advance(HOUR_MS);
  await expect(as("ann").restoreCard(card.id)).rejects.toThrow("too long ago");
  expect(await storedState()).not.toContain(card.id);
  expect(bucket).not.toContain(key);
});

test("an unfinished upload is never shown, and is deleted after an hour", async () => {
  const card = await as("ann").addCard("Draft");
  const { key, send } = await startUpload(card.id);
  await send();
  expect(await cards()).toMatchObject([{ files: [] }]);
  expect(await storedState()).toContain(key);

  await server.advance(HOUR_MS);
  expect(await storedState()).not.toContain(key);
  expect(bucket).not.toContain(key);
});

test("cancelling does not delete a finished upload, but removing does", async () => {
  const card = await as("ann").addCard("Draft");
  const key = await attach(card.id);
  await as("bob").cancelUpload(card.id, key);
  await server.waitUntilIdle();
  expect(bucket).toContain(key);

  await as("bob").removeFile(card.id, key);
  await server.waitUntilIdle();
  expect(bucket).not.toContain(key);
});

test("a file that arrives after the deletion of its board is deleted too", async () => {
  const { key, send } = await startUpload((await as("ann").addCard("Draft")).id);
  await as("ann").delete();
  await server.waitUntilIdle();
  await send();
  expect(bucket).toContain(key);

  await server.advance(HOUR_MS);
  expect(bucket).not.toContain(key);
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

test("a cleared reminder does not become due", async () => {
  const card = await as("ann").addCard("Record a demo");
  await as("ann").remind(card.id, new Date(+card.createdAt + HOUR_MS));
  await as("bob").clearReminder(card.id);
  await server.advance(HOUR_MS);
  expect((await cards())[0]).not.toHaveProperty("reminder");
});

test("a deleted board leaves nothing to the next owner of its id", async () => {
  await as("ann").addCard("Secret");
  await as("ann").delete();

  await as("eve").create("Mine");
  expect(await as("eve").view()).toMatchObject({ members: [{ id: "eve" }], cards: [] });
});

test("a stored board needs neither the field `removed` nor timers for its uploads", async () => {
  id = crypto.randomUUID();
  const files = [{ key: "dead", name: "plan.txt", isUploaded: false }];
  const card = {
    id: "c",
    title: "Old",
    column: "todo",
    author: "ann",
    createdAt: new Date(),
    files,
  };
  const fields = { title: "Launch", owner: "ann", members: ["ann"], "cards/c": card };
  await fetch(objectUrl(), { method: "PUT", body: JSON.stringify({ fields }) });
  expect(await cards()).toMatchObject([{ title: "Old", files: [], isRemoved: false }]);
});
