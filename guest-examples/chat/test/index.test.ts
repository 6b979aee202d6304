import { expect, test } from "vitest";

import Room from "../src/index";

test("only members can write", () => {
  const room = new Room();
  expect(() => room.say("ann", "hello")).toThrow("ann is not in the room");
  expect(room.join("ann")).toEqual(["ann"]);
  expect(room.join("ann")).toEqual(["ann"]);
  expect(room.say("ann", "hello")).toBe(1);
  expect(room.history()).toEqual([{ number: 1, author: "ann", text: "hello" }]);
  room.leave("ann");
  expect(room.members()).toEqual([]);
});

test("names and texts have limits", () => {
  const room = new Room();
  expect(() => room.join("")).toThrow("1 to 20");
  expect(() => room.join("a".repeat(21))).toThrow("1 to 20");
  room.join("a".repeat(20));
  expect(() => room.say("a".repeat(20), "")).toThrow("1 to 1000");
  expect(() => room.say("a".repeat(20), "x".repeat(1001))).toThrow("1 to 1000");
  expect(room.say("a".repeat(20), "x".repeat(1000))).toBe(1);
});

test("the newest 50 messages are kept", () => {
  const room = new Room();
  room.join("ann");
  for (let count = 1; count <= 51; count++) room.say("ann", `message ${count}`);
  const numbers = room.history().map((message) => message.number);
  expect([numbers.length, numbers[0], numbers.at(-1)]).toEqual([50, 2, 51]);
});
