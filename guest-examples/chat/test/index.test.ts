// Unit tests, which need no server.
import { context } from "oprc-sdk";
import { expect, test, vi } from "vitest";

import { Room } from "../src/index";

vi.spyOn(context, "user", "get").mockReturnValue({ id: "ann", claims: {} });

test("a text has limits", () => {
  const room = new Room();
  expect(() => room.say("")).toThrow("1 to 1000");
  expect(() => room.say("x".repeat(1001))).toThrow("1 to 1000");
  room.say("x".repeat(1000));
  expect(room.view().messages).toMatchObject([{ author: "ann" }]);
});

test("the newest 50 messages are kept", () => {
  const room = new Room();
  for (let count = 1; count <= 51; count++) room.say(String(count));
  const texts = room.view().messages.map(({ text }) => text);
  expect([texts.length, texts[0], texts.at(-1)]).toEqual([50, "2", "51"]);
});
