// What is particular to tasks and workflows in TypeScript. The scenarios of saga.ts cover the rest.
import {
  config,
  context,
  emit,
  FieldMap,
  type Flow,
  message,
  MethodError,
  type Outcome,
  signal,
  type StepError,
  task,
} from "oprc-sdk";

import type { Rich, Simple } from "./values";

export class Jobs {
  count = 0;
  outcomes: unknown[] = [];
  tags: string[] = [];
  stock = new FieldMap<{ count: number }>();
  private copied?: [Simple, Rich];

  settings() {
    return [config("KEY"), config("CURRENCY")];
  }

  /** No task, so its parameter can be a function. */
  static apply<T>(compute: () => T): T {
    return compute();
  }

  private static copy(simple: Simple, rich: Rich): [Simple, Rich] {
    emit("owner", context.task?.owner.id);
    return this.apply(() => [simple, rich]);
  }

  static sameBytes(bytes: Uint8Array): Uint8Array {
    if (bytes.length === 0) throw new MethodError({ at: new Date(0) });
    return bytes;
  }

  start(simple: Simple, rich: Rich) {
    task(Jobs.copy, { key: "copy", reply: "onCopy" })(simple, rich);
    task(Jobs.sameBytes, { key: "empty", reply: "onOther" })(new Uint8Array());
    message<Jobs>("Jobs", context.self!.id, { reply: "onOther" }).add();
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

  /** Objects that were in the state during a step, and a value that lacks its static type. */
  async detached(flow: Flow) {
    const first = flow.step("first", () => this.tags[0]!);
    const tags = ["a"];
    const entry = { count: 1 };
    flow.step("store", () => {
      this.tags = tags;
      this.stock.set("apple", entry);
    });
    tags.push("b");
    entry.count++;
    flow.step("change", () => this.tags.push("c") + this.stock.get("apple")!.count--);
    await flow.signal("go");
    return { hasFirst: first !== undefined, tags: this.tags, apple: this.stock.get("apple") };
  }

  /** The wait for `answer` loses the first round, and must leave the signal to the second one. */
  async raced(flow: Flow, how: string) {
    const answer = () => flow.signal<string>("answer", { step: "first round" });
    const skip = flow.signal("skip");
    if (how === "any") await Promise.any([answer(), skip]);
    if (how === "chain") {
      await Promise.race([answer().then(String).catch(String).finally(String), skip]);
    }
    if (how === "nested") await Promise.race([Promise.all([flow.race(answer())]), skip]);
    if (how === "failed all") {
      await Promise.all([answer(), skip.then(() => Promise.reject("skipped"))]).catch(String);
    }
    if (how === "kept") {
      const kept = answer();
      await skip;
      return flow.signal<string>("answer").finally(kept.abandon);
    }
    if (how === "half of all") {
      await Promise.race([Promise.all([answer(), flow.signal("never")]), skip]);
    }
    if (how === "helper") await Promise.race([(async () => await answer())(), skip]);
    if (how === "callback") await Promise.race([flow.sleep("now", 0).then(answer), skip]);
    return flow.signal<string>("answer");
  }

  /** The deadline loses one race, while another branch still needs it. */
  async sharedDeadline(flow: Flow) {
    const deadline = flow.signal("deadline");
    const winners = await Promise.all(["a", "b"].map((it) => flow.race(flow.signal(it), deadline)));
    return winners.map(({ step }) => step);
  }

  async anyOfFailed(flow: Flow) {
    await Promise.any(["a", "b"].map((name) => flow.signal(name, { timeout: 0 })));
  }

  async waitForGo(flow: Flow) {
    await flow.signal("go");
    return "finished";
  }

  /** Begins a child workflow in a compensation, or after one. */
  async undo(flow: Flow, how: string): Promise<unknown> {
    const child = async () => {
      await null;
      await flow.sleep("pause", 0);
      return flow.call<Jobs>("child", "Jobs", `${context.self!.id} child`).waitForGo();
    };
    const fail = async () => await flow.task("fail", Jobs.sameBytes, new Uint8Array());
    const refuse = (): void => {
      throw new Error("at once");
    };
    if (how === "in a compensation") return flow.compensate(child);
    try {
      await flow.compensate(how === "after one that threw" ? refuse : fail);
    } catch {
      return child();
    }
  }

  async leftOver(flow: Flow, how: string) {
    const fail = async () => await flow.task("fail", Jobs.sameBytes, new Uint8Array());
    const wait = async (name: string) => await flow.signal(name);
    try {
      if (how === "all") await Promise.all([fail(), wait("never")]);
      if (how === "in turn") for (const step of [fail(), flow.signal("never")]) await step;
      if (how === "race") {
        return await Promise.race([wait("never"), flow.sleep("now", 0).then(() => "handled")]);
      }
      if (how === "forEach") ["never"].forEach(wait);
      if (how === "map") ["never"].map(wait);
      if (how === "void") void flow.signal("never");
      if (how === "compensation") flow.compensate(() => wait("never"));
      if (how === "branch") void fail();
      else await fail();
    } catch {
      return "handled";
    }
    await flow.signal("go");
  }

  async misuse(flow: Flow, how: string) {
    try {
      if (how === "entry") await flow.sleep("nap", this.stock.get("apple")?.count ?? 1);
      if (how === "timer") await new Promise((resolve) => setTimeout(resolve, 1));
      if (how === "value") flow.step("pattern", () => /a/);
      // @ts-expect-error: the body of a step is synchronous
      if (how === "async") flow.step("late", async () => ++this.count);
    } catch {
      return "caught";
    }
  }
}
