import { type CallError, type Change, message, MethodError, remote, socket, timer } from "oprc-sdk";

import type { Rich, Simple } from "./values";

export { Board } from "./board";
export { Clock } from "./clock";
export { Club, Locker, Poster } from "./club";
export { Jobs } from "./jobs";
export { Specimen } from "./specimen";
export { User } from "./user";
export * from "./values";

class Counted {
  count = 0;

  add(by = 1) {
    return (this.count += by);
  }
}

export class Stock extends Counted {
  private last?: [Simple, Rich];

  keep(simple: Simple, rich: Rich) {
    this.last = [simple, rich];
  }

  /** @readonly */
  kept() {
    return this.last;
  }

  refuse(reason: unknown): never {
    throw new MethodError(reason);
  }
}

/** Sells things. */
export class Shop {
  changes: string[] = [];
  due?: Date;
  #pattern = /\s+/;

  /** Greets somebody. */
  async sendMessage(from: string, { unitPrice }: { unitPrice: number }) {
    return {
      fromName: from.replace(this.#pattern, " "),
      unitPrice,
      status: "IN_PROGRESS" as const,
    };
  }

  /** @readonly */
  list() {
    return this.changes;
  }

  größe_2 = (...type: number[]) => type.length;

  echo<T>(value: T): T {
    return value;
  }

  defaults(text: string | null = "default", patch: { size?: number } = {}) {
    return [text, { size: 1, ...patch }.size] as const;
  }

  relay(id: string, simple: Simple, rich: Rich) {
    const stock = remote<Stock>("Stock", id);
    stock.keep(simple, rich);
    return stock.kept();
  }

  post(id: string, simple: Simple, rich: Rich) {
    message<Stock>("Stock", id).keep(simple, rich);
  }

  refusal(reason: unknown) {
    try {
      remote<Stock>("Stock", "refusing").refuse(reason);
    } catch (error) {
      return (error as CallError).payload;
    }
  }

  /** @atomic */
  addAndFail(id: string) {
    remote<Stock>("Stock", id).add();
    throw new MethodError("declined");
  }

  schedule(due: Date) {
    timer<Shop>("due", { delay: 60_000 }).swapDue(due);
  }

  swapDue(due?: Date) {
    const before = this.due;
    this.due = due;
    return before;
  }

  scheduleHidden() {
    timer<{ hidden(): void }>("hidden", { delay: 1 }).hidden();
  }

  crash() {
    this.hidden(() => {
      throw new RangeError("too far");
    });
  }

  join(connection: string) {
    socket.send(connection, "welcome");
  }

  receive(_connection: string, text?: string, bytes?: Uint8Array) {
    socket.broadcast(text ?? bytes!);
  }

  record(change: Change) {
    this.changes.push(`${change.action} ${change.key} ${new TextDecoder().decode(change.new)}`);
  }

  private hidden(work: () => void) {
    work();
  }
}
