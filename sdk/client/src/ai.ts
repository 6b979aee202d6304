/**
 * A transport for `useChat` of the AI SDK.
 *
 * @module oprc-client/ai
 */

import type { ChatTransport, UIMessage, UIMessageChunk } from "ai";

import type { Call } from "./call.js";
import { methodTarget } from "./client.js";
import { keyOf, type Core } from "./core.js";
import { CallError } from "./errors.js";
import { randomKey, stringify } from "./json.js";
import { outputOf, startTasks, type Output } from "./output.js";
import type { Method } from "./types.js";
import { onAbort } from "./waits.js";

const TOPIC = "ui";

/** The part of a message that begins a step. */
interface StepStart {
  type: "step-start";
  // oxlint-disable-next-line typescript/no-explicit-any -- assignable to and from `UIMessage`
  runningToolResults?: any[];
  lateToolCallIds?: string[];
}

/**
 * A `UIMessage` as the parameter of a method. It has the same members, but leaves the results of
 * running tools untyped: their type in the AI SDK includes `URL`, which a call cannot pass.
 */
export type ChatMessage<M extends UIMessage = UIMessage> = Omit<M, "parts"> & {
  parts: (Exclude<M["parts"][number], { type: "step-start" }> | StepStart)[];
};

interface Answer {
  call: Call;
  /** The same for all attempts, because a resumed chat replaces only the message with this id. */
  messageId?: string;
  /** The newest attempt that was seen of each task. */
  attempts: Map<string, number>;
}

/** The unfinished answer of each chat. A component can create its transport at each render. */
const unfinished = new WeakMap<Core, Map<string, Answer>>();

/**
 * Sends the messages of a chat to a method, whose task emits the chunks of the answer with the
 * topic `ui`: `useChat({ transport: chatTransport(app.Board(id).summarize) })`.
 *
 * A chat cannot take back what it has shown. So if the task runs again and answers differently, the
 * chat fails with the code `restarted`, and its `resumeStream()` replaces the answer.
 */
export function chatTransport<M extends UIMessage = UIMessage>(
  method: Method<[messages: M[]], unknown>,
): ChatTransport<M> {
  const { core, address } = methodTarget(method);
  const answers = unfinished.get(core) ?? new Map<string, Answer>();
  unfinished.set(core, answers);
  const chatKey = (chatId: string) => JSON.stringify([keyOf(address), chatId]);

  return {
    resumeStreamIsReplay: true,

    async sendMessages({ chatId, messages, abortSignal }) {
      const key = chatKey(chatId);
      answers.delete(key);
      const call = await startTasks(method, [messages], { signal: abortSignal });
      // After the result of a tool, the chat continues its last answer.
      const last = messages.at(-1);
      const messageId = last?.role === "assistant" ? last.id : undefined;
      const answer = { call, messageId, attempts: new Map() };
      answers.set(key, answer);
      return chunkStream(answer, abortSignal, () => answers.delete(key));
    },

    async reconnectToStream({ chatId, abortSignal }) {
      const key = chatKey(chatId);
      const answer = answers.get(key);
      return answer ? chunkStream(answer, abortSignal, () => answers.delete(key)) : null;
    },
  };
}

function chunkStream(answer: Answer, outer: AbortSignal | undefined, onFinish: () => void) {
  const controller = new AbortController();
  onAbort(outer, () => controller.abort());
  const chunks = chunksOf(outputOf(answer.call, controller.signal), answer);

  return new ReadableStream<UIMessageChunk>({
    async pull(stream) {
      const { done, value } = await chunks.next();
      if (!done) return stream.enqueue(value);
      onFinish();
      stream.close();
    },
    async cancel() {
      controller.abort();
      await chunks.return();
    },
  });
}

async function* chunksOf(
  outputs: AsyncIterable<Output>,
  answer: Answer,
): AsyncGenerator<UIMessageChunk, void> {
  const { attempts } = answer;
  const transcripts = new Map<string, Transcript>();
  for await (const { task, attempt, topic, payload } of outputs) {
    const newest = attempts.get(task) ?? attempt;
    if (topic !== TOPIC || attempt < newest) continue;
    attempts.set(task, attempt);

    const transcript = transcripts.get(task) ?? new Transcript();
    transcripts.set(task, transcript);
    if (attempt > newest) transcript.rewind();
    const chunk = transcript.add(payload as UIMessageChunk);
    if (chunk?.type === "start") {
      answer.messageId ??= chunk.messageId ?? randomKey();
      yield { ...chunk, messageId: answer.messageId };
    } else if (chunk) {
      yield chunk;
    }
  }

  if (transcripts.size === 0) {
    throw new CallError("unexpected-response", "the method has given no answer", {
      hint: `let it start a task that emits each chunk with the topic "${TOPIC}"`,
      mayHaveTakenEffect: true,
    });
  }
}

/** A chunk without what differs between two runs that give the same answer. */
const contentOf = (chunk: UIMessageChunk) =>
  stringify({ ...chunk, id: undefined, messageId: undefined, providerMetadata: undefined });

/** The chunks of one task that the chat has got, which a later attempt must repeat. */
class Transcript {
  readonly #shown: UIMessageChunk[] = [];
  /** The ids under which the chat knows the parts of this attempt. */
  readonly #ids = new Map<unknown, unknown>();
  #position = 0;

  rewind(): void {
    this.#position = 0;
    this.#ids.clear();
  }

  /** Returns the chunk for the chat, unless the chat has it. */
  add(chunk: UIMessageChunk): UIMessageChunk | undefined {
    const shown = this.#shown[this.#position++];
    if (!shown) {
      const id = "id" in chunk && this.#ids.get(chunk.id);
      this.#shown.push(id ? ({ ...chunk, id } as UIMessageChunk) : chunk);
      return this.#shown.at(-1);
    }

    if (contentOf(shown) !== contentOf(chunk)) {
      throw new CallError("restarted", "the answer was interrupted, and has begun again", {
        hint: "resumeStream() of the chat shows the new one",
        mayHaveTakenEffect: true,
      });
    }
    if ("id" in chunk && "id" in shown) this.#ids.set(chunk.id, shown.id);
    return undefined;
  }
}
