import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { AbstractChat, type ChatState, type UIMessage } from "ai";

import { chatTransport } from "../src/ai.js";
import type { CallError } from "../src/index.js";
import { eventually, setUp, type Received } from "./gateway.js";

/** What `useChat` wraps. */
class Chat extends AbstractChat<UIMessage> {
  get answers() {
    const parts = this.messages.slice(1).flatMap((message) => message.parts);
    return parts.map((part) => part.type === "text" && part.text);
  }

  get outcome() {
    return [(this.error as CallError | undefined)?.code ?? this.status, ...this.answers];
  }
}

function emit(stream: Received, attempt: number, words: string[]) {
  const id = `part ${attempt}`;
  const deltas = words.map((delta) => ({ type: "text-delta", id, delta }));
  for (const payload of [{ type: "start" }, { type: "text-start", id }, ...deltas]) {
    stream.event("output", { task: "t", attempt, topic: "ui", payload }, `after ${attempt}`);
  }
}

/** A chat whose answer has begun with "a". */
async function begin(context: TestContext) {
  type Chats = { Room: new () => { post(messages: UIMessage[]): void } };
  const { gateway, app } = await setUp<Chats>(context);
  const state: ChatState<UIMessage> = {
    status: "ready",
    error: undefined,
    messages: [],
    pushMessage: (message) => state.messages.push(message),
    popMessage: () => state.messages.pop(),
    replaceMessage: (index, message) => (state.messages[index] = message),
    snapshot: (value) => structuredClone(value),
  };
  const chat = new Chat({ state, transport: chatTransport(app.Room("a").post) });

  const done = chat.sendMessage({ text: "Hello" });
  (await gateway.next("call")).reply({ result: null });
  const stream = await gateway.next("output");
  emit(stream, 1, ["a"]);
  await eventually(() => chat.answers[0] === "a");
  return { gateway, chat, stream, done };
}

test("an answer goes on after a disconnect, without what a new attempt repeats", async (t) => {
  const { gateway, chat, stream, done } = await begin(t);
  stream.disconnect();
  const resumed = await gateway.next("output");
  assert.equal(resumed.message.output?.since, "after 1");
  emit(resumed, 2, ["a", "b"]);
  resumed.event("end", { reason: "finished" });
  await done;
  assert.deepEqual(chat.outcome, ["ready", "ab"]);
});

test("another answer of a new attempt replaces the first when the chat resumes", async (t) => {
  const { gateway, chat, stream, done } = await begin(t);
  emit(stream, 2, ["x"]);
  await done;
  assert.deepEqual(chat.outcome, ["restarted", "a"]);

  const resumed = chat.resumeStream();
  const replay = await gateway.next("output");
  emit(replay, 1, ["a"]);
  emit(replay, 2, ["x", "y"]);
  replay.event("end", { reason: "finished" });
  await resumed;
  assert.deepEqual(chat.outcome, ["ready", "xy"]);
});

test("a stopped chat ends its stream without an error", async (t) => {
  const { gateway, chat, done } = await begin(t);
  await chat.stop();
  await gateway.next("unsubscribe");
  await done;
  assert.deepEqual(chat.outcome, ["ready", "a"]);
});

test("the failure of the task is that of the chat", async (t) => {
  const { chat, stream, done } = await begin(t);
  stream.event("end", { reason: "failed", problem: { code: "unavailable" } });
  await done;
  assert.deepEqual(chat.outcome, ["unavailable", "a"]);
});
