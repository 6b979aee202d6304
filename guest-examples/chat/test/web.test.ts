import { expect, test, vi } from "vitest";

import { RemoteRoom } from "../web/room.js";

const message = (number: number) => ({ number, author: "ann", text: `message ${number}` });

test("page shows the history and then each event", async () => {
  const streams: {
    url: string;
    onopen?: () => Promise<void>;
    onmessage?: (event: { data: string }) => void;
  }[] = [];
  vi.stubGlobal("EventSource", function (this: (typeof streams)[number], url: string) {
    this.url = url;
    streams.push(this);
  });
  const results: Record<string, unknown> = { history: [message(1), message(2)], members: ["ann"] };
  const respond = async (url: string) => ({
    ok: true,
    text: async () => JSON.stringify(results[url.split("/").at(-1) ?? ""]),
  });
  vi.stubGlobal("fetch", respond);

  const show = vi.fn();
  new RemoteRoom("http://server", "lobby").follow(show);
  const [stream] = streams;
  expect(stream?.url).toBe("http://server/api/v1/classes/Room/objects/lobby/events");
  const emit = (topic: string, payload: unknown) =>
    stream?.onmessage?.({ data: JSON.stringify({ emitted: [{ topic, payload }] }) });
  // an event can arrive before the history
  emit("message", message(2));
  await stream?.onopen?.();
  expect(show).toHaveBeenLastCalledWith([message(1), message(2)], ["ann"]);
  emit("message", message(3));
  emit("members", ["ann", "bob"]);
  expect(show).toHaveBeenLastCalledWith([message(1), message(2), message(3)], ["ann", "bob"]);
});

test("error of a method becomes an exception", async () => {
  const problem = { code: "function-error", error: "ann is not in the room" };
  vi.stubGlobal("fetch", async () => ({ ok: false, text: async () => JSON.stringify(problem) }));
  await expect(new RemoteRoom("http://server", "lobby").call("say")).rejects.toThrow(
    "ann is not in the room",
  );
});
