// Stand-ins for a language model with the API of OpenAI, and for a payment service.
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

export const STORY = `I only stand in for a language model, but each of my words takes the real \
way. A task reads it from an HTTP response and publishes it, and your browser gets it as an \
event of this conversation.

Reload the page now: the question and the answer so far are still there, and I keep writing. Or \
open a second window and watch both. The conversation is not blocked meanwhile, which is why the \
button to stop me works at once.`;
const BROKEN =
  "This first attempt is about to lose its connection, so watch how the next one replaces these words";
const BALANCE_CENTS = 100_000;

export class StandIns {
  /** The payments that were made, by their idempotency keys. */
  payments = new Map();
  /** The number of answers whose connections are open. */
  streams = 0;
  /** Returns the model's text for messages that ask for neither a payment nor a failure. */
  write = (_messages) => STORY;
  /** Runs before the token with this index. */
  pause = (_index) => sleep(70);
  /**
   * The idempotency keys of the answers that were broken off. All attempts of a task have the same
   * one.
   */
  #broken = new Set();

  async handle(request, response) {
    const key = request.headers["idempotency-key"];
    try {
      if (request.url === "/v1/chat/completions") {
        await this.#answer(key, await json(request), response);
      } else if (request.url === "/payments") this.#pay(key, await json(request), response);
      else response.writeHead(404).end();
    } catch (error) {
      response.writeHead(400).end(error.message);
    }
  }

  /** It loses the first response for each payment, to show that the retry does not pay again. */
  #pay(key, payment, response) {
    if (payment.cents > BALANCE_CENTS) return response.writeHead(402).end();
    if (this.payments.has(key)) return response.end();
    this.payments.set(key, payment);
    console.log(`paid ${payment.cents} cents to ${payment.to}`);
    response.destroy();
  }

  async #answer(key, { messages }, response) {
    const question = messages.at(-1).content;
    const [, euros, to] = /pay\D*(\d+(?:\.\d\d?)?).*? to (.+)/i.exec(question) ?? [];
    const breaks = /connection/i.test(question) && !this.#broken.has(key);
    const text = breaks
      ? BROKEN
      : to
        ? "I have prepared the payment. It needs your approval."
        : this.write(messages);
    const send = (delta, finish_reason) =>
      response.write(
        `data: ${JSON.stringify({ choices: [{ index: 0, delta, finish_reason }] })}\n\n`,
      );
    this.streams++;
    response
      .on("close", () => this.streams--)
      .writeHead(200, { "content-type": "text/event-stream" });
    for (const [index, content] of text.split(/(?= )/).entries()) {
      await this.pause(index);
      if (response.destroyed) return;
      send({ content });
    }
    if (breaks) {
      this.#broken.add(key);
      return response.destroy();
    }
    const call = { name: "pay", arguments: JSON.stringify({ to, cents: Math.round(euros * 100) }) };
    if (to) send({ tool_calls: [{ index: 0, id: "call", type: "function", function: call }] });
    send({}, to ? "tool_calls" : "stop");
    response.end("data: [DONE]\n\n");
  }
}
