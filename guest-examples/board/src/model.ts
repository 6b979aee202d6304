import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import {
  convertToModelMessages,
  streamText,
  toUIMessageStream,
  type UIMessage,
  type UIMessageChunk,
} from "ai";
import { config } from "oprc-sdk";

import type { Card } from "./card";

/** Asks a language model about the cards, and yields its answer as chunks for `useChat`. */
export async function* answer(
  cards: Card[],
  messages: UIMessage[],
): AsyncGenerator<UIMessageChunk> {
  const provider = createOpenAICompatible({
    name: "model",
    baseURL: config("MODEL_URL")!,
    apiKey: config("MODEL_KEY"),
  });
  const lines = cards.map(({ column, title }) => `${column}: ${title}`);
  const { stream } = streamText({
    model: provider(config("MODEL")!),
    instructions: ["Answer briefly about the kanban board with these cards.", ...lines].join("\n"),
    messages: await convertToModelMessages(messages),
    timeout: 1000 * Number(config("MODEL_TIMEOUT_SECONDS")),
  });
  // The provider's own message can show a part of the API key.
  const chunks = toUIMessageStream({ stream, onError: () => "The model did not answer." });
  for await (const chunk of chunks) {
    // The timeout aborts the stream, and `useChat` would take that for the end of the answer.
    yield chunk.type === "abort" ? { type: "error", errorText: "The model took too long." } : chunk;
  }
}
