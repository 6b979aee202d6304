import { TestServer } from "oprc-sdk/testing";
import { beforeAll, expect, test } from "vitest";

import MyClass from "../src/index";

test("counts are added", () => {
  const object = new MyClass();
  expect(object.increment(2)).toBe(2);
  expect(object.increment(3)).toBe(5);
  expect(object.value()).toBe(5);
});

test("a negative number is an error", () => {
  expect(() => new MyClass().increment(-1)).toThrow("-1 is negative");
});

// Tests with a real server, whose data is in memory.
let server: TestServer;
beforeAll(async () => {
  server = await TestServer.shared();
}, 300_000);

test("the count is kept when the server restarts", async () => {
  const object = server.object<MyClass>("MyClass");
  expect(await object.increment(5)).toBe(5);
  await server.restart();
  expect(await object.value()).toBe(5);
}, 60_000);

test("a user reaches only her own counter", async () => {
  const alice = server.as("alice");
  expect(await alice.object<MyClass>("MyClass", "alice").increment(1)).toBe(1);
  await expect(alice.object<MyClass>("MyClass", "bob").value()).rejects.toThrow("denied");
}, 60_000);
