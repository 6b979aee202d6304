import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { convertToModelMessages, streamText, toUIMessageStream, type UIMessage } from "ai";
import { config } from "oprc-sdk";

import type { Card } from "./card";

/** Asks a language model about the cards, and returns its answer as chunks for `useChat`. */
export async function answer(cards: Card[], messages: UIMessage[]) {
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
  });
  // The provider's own message can show a part of the API key.
  return toUIMessageStream({ stream, onError: () => "The model did not answer." });
}
