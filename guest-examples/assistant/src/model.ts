// Asks a language model, with the package `openai` as in any other server.
import OpenAI from "openai";
import { config, MethodError } from "oprc-sdk";

export type Payment = { to: string; cents: number };
export type PaymentStatus =
  "waiting" | "declined" | "expired" | "paying" | "paid" | "refused" | "unconfirmed";
export type Entry =
  | { role: "user" | "assistant" | "notice"; text: string }
  | { role: "payment"; id: string; to: string; cents: number; status: PaymentStatus };
/** What the model has written, and the payments that it proposes. */
export type Answer = { text: string; payments: Payment[] };

/** Another attempt would get the same HTTP status. */
const FINAL_STATUSES = [400, 401, 403, 404, 422];
const PAY: OpenAI.ChatCompletionTool = {
  type: "function",
  function: {
    name: "pay",
    description: "Pays an amount of euros, given in cents. The user is asked for approval first.",
    parameters: {
      type: "object",
      properties: { to: { type: "string" }, cents: { type: "integer" } },
      required: ["to", "cents"],
    },
  },
};

/**
 * Passes each token to `onToken` as it arrives. Throws a `MethodError` if another attempt is
 * useless.
 */
export async function complete(
  entries: Entry[],
  onToken: (token: string) => void,
): Promise<Answer> {
  // oprc retries the whole task, also if the stream breaks
  const openai = new OpenAI({
    baseURL: config("MODEL_URL"),
    apiKey: config("API_KEY") ?? "none",
    maxRetries: 0,
  });
  const stream = await openai.chat.completions
    .create({
      model: config("MODEL")!,
      messages: entries.flatMap(messagesOf),
      tools: [PAY],
      stream: true,
    })
    .catch((error) => {
      // not the error's message, which can show a part of the API key
      throw FINAL_STATUSES.includes(error.status)
        ? new MethodError(`the model has rejected the request with ${error.status}`)
        : error;
    });
  let text = "";
  const calls: string[] = [];
  for await (const {
    choices: [choice],
  } of stream) {
    if (!choice) continue;
    const { content, tool_calls } = choice.delta;
    if (content) onToken(content);
    text += content ?? "";
    for (const call of tool_calls ?? []) {
      calls[call.index] = (calls[call.index] ?? "") + (call.function?.arguments ?? "");
    }
    if (choice.finish_reason) return { text, payments: calls.map(paymentOf) };
  }
  throw new Error("the model's answer has ended early");
}

function messagesOf(entry: Entry, index: number): OpenAI.ChatCompletionMessageParam[] {
  if (entry.role !== "payment") {
    return entry.role === "notice" ? [] : [{ role: entry.role, content: entry.text }];
  }
  const { to, cents, status } = entry;
  const id = `call_${index}`;
  return [
    {
      role: "assistant",
      tool_calls: [
        {
          id,
          type: "function",
          function: { name: "pay", arguments: JSON.stringify({ to, cents }) },
        },
      ],
    },
    { role: "tool", tool_call_id: id, content: status },
  ];
}

function paymentOf(json: string): Payment {
  const { to, cents } = JSON.parse(json);
  if (typeof to !== "string" || !Number.isSafeInteger(cents) || cents <= 0) {
    throw new MethodError("the model has proposed an invalid payment");
  }
  return { to, cents };
}
