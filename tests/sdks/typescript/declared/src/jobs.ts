// What is particular to tasks and workflows in TypeScript. The scenarios of saga.ts cover the rest.
import {
  context,
  type Flow,
  message,
  MethodError,
  type Outcome,
  publish,
  request,
  signal,
  type StepError,
  task,
} from "oprc-sdk";

import type { Rich, Simple } from "./values";

export class Jobs {
  count = 0;
  outcomes: unknown[] = [];
  private copied?: [Simple, Rich];

  /** No task, so its parameter can be a function. */
  static apply<T>(compute: () => T): T {
    return compute();
  }

  private static copy(simple: Simple, rich: Rich): [Simple, Rich] {
    publish("owner", context.task?.owner.id);
    return this.apply(() => [simple, rich]);
  }

  static sameBytes(bytes: Uint8Array): Uint8Array {
    if (bytes.length === 0) throw new MethodError({ at: new Date(0) });
    return bytes;
  }

  start(simple: Simple, rich: Rich) {
    task(Jobs.copy, { key: "copy", reply: "onCopy" })(simple, rich);
    task(Jobs.sameBytes, { key: "empty", reply: "onOther" })(new Uint8Array());
    request<Jobs>("Jobs", context.self!.id, { reply: "onOther" }).add();
    message<Jobs>().add();
  }

  onCopy(outcome: Outcome<[Simple, Rich]>) {
    if (outcome.ok) this.copied = outcome.value;
  }

  onOther(outcome: Outcome) {
    this.outcomes.push(outcome);
  }

  read() {
    return { count: this.count, outcomes: this.outcomes, copied: this.copied };
  }

  send(name: string, value: unknown) {
    signal(name, value);
  }

  add(flow: Flow) {
    flow.step("add", () => ++this.count);
  }

  async bytes(flow: Flow, bytes: Uint8Array) {
    return flow.task("same", Jobs.sameBytes, bytes);
  }

  async replayed(flow: Flow, value: unknown): Promise<unknown[]> {
    const values = [flow.step("value", () => value), flow.step("nothing", () => void this.count++)];
    try {
      flow.step("error", () => {
        throw new MethodError(value);
      });
    } catch (error) {
      values.push((error as MethodError).payload);
    }
    values.push(await flow.signal("go"));
    await flow.sleep("day", 86_400_000);
    return values;
  }

  /** One branch needs many jobs to come to its step. */
  async branches(flow: Flow) {
    const order: string[] = [];
    const branch = async (name: string, jobs: number) => {
      for (let job = 0; job < jobs; job++) await null;
      await flow.signal(name);
      order.push(name);
    };
    await Promise.all([branch("near", 0), branch("far", 300)]);
    return order;
  }

  async compensated(flow: Flow) {
    const steps = [flow.signal("a"), flow.signal("b")];
    try {
      for (const step of steps) await step;
    } catch (error) {
      await flow.call<Jobs>("undo", "Jobs", context.self!.id).add();
      return (error as StepError).code;
    }
  }

  async misuse(flow: Flow, how: string) {
    try {
      if (how === "timer") await new Promise((resolve) => setTimeout(resolve, 1));
      if (how === "value") flow.step("pattern", () => /a/);
      // @ts-expect-error: the body of a step is synchronous
      if (how === "async") flow.step("late", async () => ++this.count);
    } catch {
      return "caught";
    }
  }
}
