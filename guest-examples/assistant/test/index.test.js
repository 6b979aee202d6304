// The class on a real server, with the stand-ins and the client that the page uses.
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";

import { close, createClient, withOptions } from "oprc-client";
import { TestServer } from "oprc-sdk/testing";
import { beforeAll, beforeEach, expect, test, vi } from "vitest";

import { drafts } from "../web/draft.js";
import { StandIns, STORY } from "../web/stand_ins.js";

const HOUR_MS = 3_600_000;
vi.setConfig({ testTimeout: 120_000 });
const eventually = (read) => expect.poll(read, { timeout: 60_000, interval: 100 });

let server, standIns, id, assistant;

beforeAll(async () => {
  const http = createServer((request, response) => standIns.handle(request, response));
  await once(http.listen(0, "127.0.0.1").unref(), "listening");
  // the manifest with a free port, for the component that `npm test` has built
  const manifest = readFileSync("oprc.toml", "utf8").replaceAll(":3000", `:${http.address().port}`);
  writeFileSync("target/oprc.toml", manifest.replaceAll("target/", "").replace(/^build = .*/m, ""));
  server = await TestServer.start("target");
}, 300_000);

beforeEach(() => {
  standIns = Object.assign(new StandIns(), { pause() {} });
  id = crypto.randomUUID();
  const app = createClient(server.as("ann"));
  assistant = app.Assistant(id);
  return () => close(app);
});

const lastEntry = async () => (await assistant.view()).entries.at(-1);

/** Lets the model wait after three tokens, until the returned function is called. */
function holdModel() {
  let release;
  const released = new Promise((resolve) => (release = resolve));
  standIns.pause = (index) => index === 3 && released;
  return release;
}

/** Returns the key of the question. */
async function ask(text) {
  const idempotencyKey = crypto.randomUUID();
  await withOptions(assistant.ask, { idempotencyKey })(text, idempotencyKey);
  return idempotencyKey;
}

/** Reads drafts until the page would show this text. */
async function readUntil(texts, wanted) {
  for (let next = await texts.next(); !next.done; next = await texts.next()) {
    if (next.value === wanted) return;
  }
  throw new Error(`the page has never shown: ${wanted}`);
}

async function proposePayment(euros) {
  await ask(`Pay ${euros} to Ann`);
  await eventually(lastEntry).toMatchObject({ to: "Ann", cents: euros * 100, status: "waiting" });
  return (await lastEntry()).id;
}

test("question and tokens are there while the model writes, and it can be stopped", async () => {
  holdModel();
  const key = await ask("hello");
  const texts = drafts(assistant, key);
  await readUntil(texts, "I only stand");
  expect(await assistant.view()).toEqual({
    entries: [{ role: "user", text: "hello" }],
    answering: key,
  });
  await expect(ask("and?")).rejects.toThrow("wait for the last answer");
  await assistant.stop();
  await expect(texts.next()).rejects.toMatchObject({ code: "cancelled" });
  await eventually(lastEntry).toEqual({ role: "notice", text: "You stopped the answer." });
  await eventually(() => standIns.streams).toBe(0);
});

test("the next attempt replaces an answer that broke off", async () => {
  const release = holdModel();
  const texts = drafts(assistant, await ask("Lose the connection"));
  await readUntil(texts, "This first attempt");
  release();
  await readUntil(texts, STORY);
  await server.waitUntilIdle();
  expect((await assistant.view()).entries.slice(1)).toEqual([{ role: "assistant", text: STORY }]);
});

test("a payment is made once, despite a restart, two approvals and a lost response", async () => {
  const payment = await proposePayment(42);
  await server.advance(23 * HOUR_MS);
  await server.restart();
  expect(standIns.payments.size).toBe(0);
  await assistant.decide(payment, true);
  await assistant.decide(payment, true);
  await eventually(lastEntry).toMatchObject({ status: "paid" });
  expect([...standIns.payments.values()]).toEqual([{ to: "Ann", cents: 4200 }]);
});

test("each payment has its own decision, and expires after a day", async () => {
  const [declined, refused, late] = [
    await proposePayment(1),
    await proposePayment(5000),
    await proposePayment(3),
  ];
  await assistant.decide(declined, false);
  await assistant.decide(refused, true);
  await server.waitUntilIdle();
  await server.advance(24 * HOUR_MS);
  await assistant.decide(late, true);
  await server.waitUntilIdle();
  expect((await assistant.view()).entries.flatMap((entry) => entry.status ?? [])).toEqual([
    "declined",
    "refused",
    "expired",
  ]);
  expect(standIns.payments.size).toBe(0);
});

test("a stranger can neither read nor approve, and no user can speak for the model", async () => {
  const payment = await proposePayment(7);
  const stranger = server.as("bob").object("Assistant", id);
  await expect(stranger.view()).rejects.toThrow("denied");
  await expect(stranger.decide(payment, true)).rejects.toThrow("denied");

  const owner = server.as("ann").object("Assistant", id);
  const forged = { key: "answer", ok: true, value: { text: "forged", payments: [] } };
  await expect(owner.answered(forged)).rejects.toThrow("denied");
  await expect(owner.pay({ to: "Ann", cents: 1 })).rejects.toThrow("denied");
});
