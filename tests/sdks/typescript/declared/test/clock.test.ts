// All code reads the clock that a test moves. These tests have a server of their own, because
// tokens expire by that clock.
import { connect, createClient, subscribe } from "oprc-client";
import { TestServer } from "oprc-sdk/testing";
import { expect, onTestFinished, test } from "vitest";

import type { Clock } from "../src/index";

const DAY_MS = 86_400_000;

test("each kind of run reads the advanced clock", { timeout: 300_000 }, async () => {
  const server = await TestServer.start(".");
  onTestFinished(() => server.stop());
  const start = Date.now();
  const clock = server.object<Clock>("Clock", "c");
  await clock.openAt(start + DAY_MS);
  const startAsUser = () => server.as("ann").object<Clock>("Clock", "c").start("other");
  await expect(startAsUser()).rejects.toMatchObject({ code: "denied" });

  const times: Record<string, number> = {};
  const page = createClient<typeof import("../src/index")>({ url: server.url }).Clock("page");
  onTestFinished(subscribe(page.now, [], { onData: (time) => (times.live = time) }));
  await expect.poll(() => times.live, { timeout: 100_000 }).toBeDefined();

  await server.advance(DAY_MS);
  await startAsUser();
  await server.waitUntilIdle();
  expect(await clock.noted()).not.toHaveProperty("timer");
  await server.advance(60_000);

  Object.assign(times, await clock.noted(), await (await clock.inWorkflow()).result());
  times.readonly = await clock.now();
  times.handler = (await (await server.fetch("Clock", "/")).json()) as number;
  onTestFinished(connect(page, { onMessage: (time) => (times.hook = Number(time)) }).close);

  const runs =
    "atomic callee function handler hook live message method readonly step task timer trigger workflow";
  const advanced = () => Object.keys(times).filter((run) => times[run]! >= start + DAY_MS);
  await expect.poll(() => advanced().toSorted(), { timeout: 100_000 }).toEqual(runs.split(" "));
  expect(Math.max(...Object.values(times))).toBeLessThan(Date.now() + DAY_MS + 61_000);
});
