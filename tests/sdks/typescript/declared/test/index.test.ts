import { TestServer } from "oprc-sdk/testing";
import { beforeAll, expect, test, vi } from "vitest";

import { Money, type Rich, type Shop, type Simple, type Stock } from "../src/index";

vi.setConfig({ testTimeout: 60_000 });

let server: TestServer;
beforeAll(async () => {
  server = await TestServer.shared();
  server.useClasses({ Money });
}, 300_000);

const shop = (id?: string) => server.object<Shop>("Shop", id);
const stock = (id?: string) => server.object<Stock>("Stock", id);

async function rest(path: string, body?: unknown) {
  const request = { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
  return (await fetch(`${server.url}/api/v1/classes/${path}`, body ? request : {})).json();
}

const at = new Date("2026-12-24T18:00:00.123Z");
const simple: Simple = { at, tags: new Set(["b", "a"]), data: Uint8Array.of(0, 255), kind: "dark-green", pair: [-0, null] };
const rich: Rich = {
  unitPrice: new Money(-(2n ** 70n)),
  status: "IN_PROGRESS",
  byDay: new Map([[2, at], [1, at]]),
  either: at,
  anything: { big: 1n, text: at.toISOString(), set: new Set([at]) },
  tree: { name: "a", children: [{ name: "b", children: [] }] },
};

test("values keep their types in calls, messages and timers", async () => {
  expect(await shop().relay("called", simple, rich)).toStrictEqual([simple, rich]);
  const sender = shop();
  await sender.post("posted", simple, rich);
  await sender.schedule(at);
  await server.advance(60_000);
  expect(await stock("posted").kept()).toStrictEqual([simple, rich]);
  expect(await sender.swapDue()).toStrictEqual(at);
  for (const value of [null, undefined, at, 2n ** 64n, 1e21, "", [{}]]) expect(await sender.echo(value)).toStrictEqual(value);
});

test("REST has the names and literals of the source", async () => {
  const result = await rest("Shop/objects/a/invoke/sendMessage", { from: "a  b", arg2: { unitPrice: 1.5 } });
  expect(result).toEqual({ fromName: "a b", unitPrice: 1.5, status: "IN_PROGRESS" });
});

test("an argument of another type is rejected with its path", async () => {
  const problem = await rest("Shop/objects/a/invoke/schedule", ["soon"]);
  expect(problem).toMatchObject({ code: "invalid", detail: 'schedule(due): expected date-time, found "soon"' });
});

test("methods can be inherited, and parameters optional", async () => {
  expect([await stock().add(), await stock().add(5)]).toEqual([1, 5]);
  expect([await shop().größe_2(), await shop().größe_2(7, 8)]).toEqual([0, 2]);
  expect([await shop().defaults(), await shop().defaults(null, {})]).toEqual([["default", 1], [null, 1]]);
});

test("a class has its own methods, with their comments and marks", async () => {
  const { methods } = await rest("Stock");
  expect(methods.map((it: any) => [it.name, it.readonly])).toEqual([["add", false], ["keep", false], ["kept", true], ["refuse", false]]);
  expect(JSON.stringify(await rest("Shop"))).toContain("Greets somebody.");
  await expect(shop().addAndFail("undone")).rejects.toThrow("declined");
  expect(await stock("undone").add(0)).toBe(0);
});

test("an error has any payload", async () => {
  for (const payload of ["sold out", { retryAt: at }, 0, null]) {
    await expect(stock().refuse(payload)).rejects.toMatchObject({ code: "function-error", payload });
    expect(await shop().refusal(payload)).toStrictEqual(payload);
  }
});

test("an exception arrives with its message and its stack", async () => {
  await expect(shop().crash()).rejects.toThrow(/RangeError: too far.*\n[^]*crash.*src\/index\.ts:\d+/);
});

test("a timer for a method that cannot be called fails when it is set", async () => {
  await expect(shop().scheduleHidden()).rejects.toThrow("Shop.hidden cannot be called");
});

test("a trigger passes its change", async () => {
  await stock("watched").add(3);
  await server.waitUntilIdle();
  expect(await shop("watched").list()).toEqual(["create count 3"]);
});
