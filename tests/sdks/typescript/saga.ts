// The class of the scenarios for tasks, requests and workflows, which all SDKs share.
import {
  cancelTask,
  cancelWorkflows,
  context,
  MethodError,
  publish,
  request,
  signal,
  StepError,
  task,
} from "oprc-sdk";
import type { Flow, Outcome } from "oprc-sdk";

const EDITION: string = "v1";

/** The tests deploy the class under several names. */
const call = (flow: Flow, step: string, peer: string) =>
  flow.call<Saga>(step, context.self!.class, peer);

export default class Saga {
  count = 0;
  log: string[] = [];

  note(text: string): string {
    if (text === "bad") throw new MethodError("refused");
    this.log.push(text);
    return text;
  }

  /** @readonly */
  notes(): string[] {
    return this.log;
  }

  /** @readonly */
  total(): number {
    return this.count;
  }

  notify(name: string, text: string): void {
    signal(name, text);
  }

  giveUp(): void {
    cancelWorkflows();
  }

  static async work(mode: string): Promise<string> {
    const { attempt } = context.task!;
    switch (mode) {
      case "ok":
        publish("token", "a");
        publish("token", "b");
        return "done";
      case "refuse":
        throw new MethodError("refused");
      case "flaky":
        if (attempt === 1) throw new Error("a bug in the first attempt");
        return `attempt ${attempt}`;
      default:
        return String(await publishLines(mode));
    }
  }

  begin(mode: string): void {
    task(Saga.work, { key: "job", reply: "finished" })(mode);
  }

  stop(): void {
    cancelTask("job");
  }

  ask(peer: string, text: string): void {
    request<Saga>(context.self!.class, peer, { key: "ask", reply: "finished" }).note(text);
  }

  finished(outcome: Outcome<string>): void {
    if (outcome.ok) this.log.push(`${outcome.key}:ok:${outcome.value}`);
    else if (outcome.code === "function-error") {
      this.log.push(`${outcome.key}:${outcome.code}:${outcome.error}`);
    } else this.log.push(`${outcome.key}:${outcome.code}`);
  }

  async checkout(flow: Flow, peer: string, mode: string, patience: number): Promise<string> {
    const opened = flow.step("open", () => ++this.count);
    await call(flow, "reserve", peer).note("reserve");
    let charge: string, shipped: string;
    try {
      charge = await flow.task("charge", Saga.work, mode);
      shipped = await flow.signal<string>("shipped", { timeout: patience });
    } catch (error) {
      if (!(error instanceof StepError)) throw error;
      await call(flow, "release", peer).note("release");
      flow.step("undone", () => this.log.push("undone"));
      return `undone:${error.code}`;
    }
    flow.step("close", () => ++this.count);
    return `${opened}:${charge}:${shipped}:${EDITION}`;
  }

  async relay(flow: Flow, peer: string): Promise<string> {
    await flow.signal("s1");
    flow.step("one", () => {
      this.count++;
      this.log.push(EDITION);
    });
    await flow.signal("s2");
    await call(flow, "two", peer).note(EDITION);
    await flow.signal("s3");
    await flow.task("three", Saga.work, "ok");
    await flow.signal("s4");
    await flow.sleep("four", 1);
    flow.step("five", () => ++this.count);
    return EDITION;
  }

  async fan(flow: Flow, peer: string): Promise<string> {
    const both = await Promise.all(["a", "b"].map((name) => call(flow, name, peer).note(name)));
    const first = await flow.race(flow.signal<string>("left"), flow.signal<string>("right"));
    const again = await flow.signal<string>("left", { step: "again" });
    return [...both, first.value, again].join(",");
  }

  async wrong(flow: Flow, how: string): Promise<string> {
    switch (how) {
      case "twice":
        await flow.sleep("nap", 1);
        await flow.sleep("nap", 1);
        return "unnoticed";
      case "loose":
        await flow.sleep("a", 1);
        this.count++;
        await flow.sleep("b", 1);
        return "unnoticed";
      case "uncaught":
        flow.step("mark", () => ++this.count);
        return call(flow, "bad", context.self!.id).note("bad");
      case "own":
        await flow.sleep("a", 1);
        flow.step("mark", () => ++this.count);
        throw new MethodError("refused");
      default:
        await flow.sleep("a", 1);
        if (!EDITION.endsWith("2")) throw new Error("a bug in the first edition");
        return "fixed";
    }
  }
}

/** Publishes each line of the response as it arrives. Returns their number. */
async function publishLines(url: string): Promise<number> {
  const response = await fetch(url, { method: "POST" });
  let count = 0;
  let rest = "";
  for await (const text of response.body!.pipeThrough(new TextDecoderStream())) {
    const lines = (rest + text).split("\n");
    rest = lines.pop()!;
    for (const line of lines) publish("token", line);
    count += lines.length;
  }
  if (rest === "") return count;
  publish("token", rest);
  return count + 1;
}
