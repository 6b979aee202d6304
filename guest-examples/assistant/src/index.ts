import {
  cancelTask,
  config,
  context,
  emit,
  FieldList,
  message,
  MethodError,
  signal,
  StepError,
  task,
} from "oprc-sdk";
import type { Access, Flow, Outcome } from "oprc-sdk";

import { type Answer, complete, type Entry, type Payment, type PaymentStatus } from "./model";

const DAY_MS = 24 * 60 * 60 * 1000;
const TEXT_LENGTH_MAX = 4000;
/** The page and the model see this many of the newest entries. */
const ENTRIES_MAX = 100;

/** One conversation with an assistant that can pay bills. */
export class Assistant {
  entries = new FieldList<Entry>();
  /** The user who has asked the first question. */
  owner?: string;
  /** The key of the question that is being answered. */
  answering?: string;

  authorize({ user }: Access): boolean {
    return this.owner === undefined || this.owner === user.id;
  }

  /**
   * Adds a question, and returns at once. The answer is the output of the task that this starts.
   * @param key - The idempotency key of this call, by which each page of the user finds the output.
   * @public
   */
  ask(text: string, key: string): void {
    if (text === "" || text.length > TEXT_LENGTH_MAX) {
      throw new MethodError(`a question has 1 to ${TEXT_LENGTH_MAX} characters`);
    }
    if (this.answering) throw new MethodError("wait for the last answer, or stop it");

    this.owner ??= context.user.id;
    this.answering = key;
    this.entries.push({ role: "user", text });
    task(Assistant.generate, { key: "answer", reply: "answered" })(this.view().entries);
  }

  /**
   * Stops the answer, and closes the connection to the model.
   * @public
   */
  stop(): void {
    if (this.answering) cancelTask("answer");
  }

  /**
   * Approves or declines the payment with this id. Only the first decision counts.
   * @public
   */
  decide(id: string, approved: boolean): void {
    signal("decision", approved, { workflow: id });
  }

  /**
   * Returns the newest entries, and the key of the question that is being answered.
   * @public @readonly
   */
  view(): { entries: Entry[]; answering?: string } {
    return { entries: this.entries.slice(-ENTRIES_MAX), answering: this.answering };
  }

  /** A task: it runs beside the object for as long as the model writes. */
  static generate(entries: Entry[]): Promise<Answer> {
    return complete(entries, (token) => emit("token", token));
  }

  /** Gets the reply of `generate`: exactly once, also if it has failed or was stopped. */
  answered(outcome: Outcome<Answer>): void {
    this.answering = undefined;
    if (!outcome.ok) {
      // Not `outcome.detail`: the text of an exception is for operators, who find it in the log.
      const text =
        outcome.code === "cancelled"
          ? "You stopped the answer."
          : `No answer: ${outcome.error ?? "the model has failed"}`;
      this.entries.push({ role: "notice", text });
      return;
    }
    const { text, payments } = outcome.value;
    if (text) this.entries.push({ role: "assistant", text });
    for (const payment of payments) message<Assistant>().pay(payment);
  }

  /** A workflow: it waits up to a day for the decision, while the conversation goes on. */
  async pay(flow: Flow, payment: Payment): Promise<void> {
    const entry = (status: PaymentStatus): Entry => ({
      role: "payment",
      id: flow.id,
      ...payment,
      status,
    });
    const position = flow.step("ask", () => this.entries.push(entry("waiting")) - 1);
    const show = (status: PaymentStatus) =>
      flow.step(status, () => void this.entries.set(position, entry(status)));
    try {
      if (!(await flow.signal<boolean>("decision", { timeout: DAY_MS }))) return show("declined");
      show("paying");
      show(await flow.task("transfer", Assistant.transfer, payment));
    } catch (error) {
      if (!(error instanceof StepError)) throw error;
      // A transfer without an answer may have taken place.
      show(error.step === "transfer" ? "unconfirmed" : "expired");
    }
  }

  /** A task can run twice. The service pays once, because each attempt has the same id. */
  static async transfer(payment: Payment): Promise<"paid" | "refused"> {
    const response = await fetch(config("PAYMENTS_URL")!, {
      method: "POST",
      headers: { "content-type": "application/json", "idempotency-key": context.task!.id },
      body: JSON.stringify(payment),
    });
    if (response.status === 402) return "refused";
    if (!response.ok) throw new Error(`the payment service has answered with ${response.status}`);
    return "paid";
  }
}
