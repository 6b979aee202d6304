import { useChat } from "@ai-sdk/react";
import { withOptions } from "oprc-client";
import { chatTransport } from "oprc-client/ai";

import { attempt } from "./actions";
import type { Board } from "./app";
import { explain } from "./failure";

export function Summary({ board }: { board: Board }) {
  const { messages, sendMessage, stop, status, error } = useChat({
    // A summary is no edit, so its call fails instead of waiting for the connection.
    transport: chatTransport(withOptions(board.summarize, { keepFailedCalls: false })),
  });
  const isRunning = status === "submitted" || status === "streaming";
  const last = messages.at(-1);
  const parts = last?.role === "assistant" ? last.parts : [];
  const text = parts.map((part) => (part.type === "text" ? part.text : "")).join("");
  const hint = isRunning ? "Waiting for the model…" : "Ask a language model where things stand.";

  /** `stop` only ends the stream to this page. `cancelSummary` ends the request to the model. */
  function cancel() {
    stop();
    attempt(board.cancelSummary());
  }

  return (
    <div className="summary">
      <button
        className="primary"
        onClick={isRunning ? cancel : () => sendMessage({ text: "Summarize the board." })}
      >
        {isRunning ? "Cancel" : "Summarize"}
      </button>
      <output>{explain(error) ?? (text || hint)}</output>
    </div>
  );
}
