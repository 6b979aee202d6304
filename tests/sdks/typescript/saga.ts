// The class of the scenarios for tasks, replies and workflows, which all SDKs share.
import {
  cancelTask,
  cancelWorkflows,
  config,
  context,
  emit,
  external,
  message,
  MethodError,
  signal,
  StepError,
  task,
} from "oprc-sdk";
import type { Flow, Outcome } from "oprc-sdk";

const EDITION: string = "v1";
const DAY_MS = 86_400_000;

const isNew = () => EDITION.endsWith("2");
const stamp = () => `${Date.now()} ${Math.random()} ${crypto.randomUUID()}`;

/** The tests deploy the class under several names. */
const call = (flow: Flow, step: string, peer: string) =>
  flow.call<Saga>(step, context.self!.class, peer);

interface Workers {
  shoutNow(text: string, times: number): string;
  shoutLater(text: string, times: number): string;
}

const workers = external<Workers>();

export default class Saga {
  count = 0;
  log: string[] = [];
  ballast: string[] = [];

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
    const { attempt, id } = context.task!;
    if (mode.startsWith("pay ")) return pay(mode.slice("pay ".length), attempt);
    if (mode.startsWith("ask ")) return ask(mode.slice("ask ".length));
    switch (mode) {
      case "ok":
        emit("token", "a");
        emit("token", "b");
        return "done";
      case "refuse":
        throw new MethodError("refused");
      case "flaky":
        if (attempt === 1) throw new Error("a bug in the first attempt");
        return `attempt ${attempt}`;
      case "bug":
        if (!isNew()) throw new Error("a bug");
        return "fixed";
      case "id":
        emit("token", id);
        if (attempt === 1) throw new Error("a bug in the first attempt");
        return id;
      default:
        return String(await emitLines(mode));
    }
  }

  begin(mode: string): void {
    task(Saga.work, { key: "job", reply: "finished" })(mode);
  }

  stop(): void {
    cancelTask("job");
  }

  ask(peer: string, text: string): void {
    message<Saga>(context.self!.class, peer, { key: "ask", reply: "finished" }).note(text);
  }

  beginExternal(text: string): void {
    task(workers.shoutLater, { key: "job", reply: "finished" })(text, 2);
  }

  callExternal(text: string): string {
    return workers.shoutNow(text, 2);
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
    const text = flow.step("edition", () => EDITION);
    await call(flow, "two", peer).note(text);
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

  async limited(flow: Flow, mode: string, attempts: number, timeout: number): Promise<string> {
    return flow.task({ name: "charge", attempts, timeout }, Saga.work, mode);
  }

  async outsourced(flow: Flow, text: string): Promise<string> {
    return flow.task("shout", workers.shoutLater, text, 2);
  }

  async replayed(flow: Flow, peer: string): Promise<string> {
    const before = stamp();
    console.log("before the wait");
    const first = [before, flow.step("inside", stamp), stamp()].join(",");
    await call(flow, "first", peer).note(first);
    await flow.signal("go");
    console.log("after the wait");
    const second = stamp();
    await call(flow, "second", peer).note(second);
    return `${first},${second}`;
  }

  async changed(flow: Flow, peer: string, how: string): Promise<string> {
    switch (how) {
      case "arguments":
        await call(flow, "charge", peer).note(EDITION);
        break;
      case "shape":
        try {
          if (isNew()) flow.step("quote", () => "one").toUpperCase();
          else flow.step("quote", () => 1).toFixed();
        } catch {
          return "caught";
        }
        break;
      case "unknown":
      case "renamed":
        if (isNew() && how === "renamed") flow.renamed("charge", "pay");
        await call(flow, isNew() ? "pay" : "charge", peer).note("charge");
        break;
      case "removed":
        if (isNew()) flow.removed("charge");
        else await call(flow, "charge", peer).note("charge");
        break;
      default:
        if (isNew() && flow.patched("audit")) await call(flow, "audit", peer).note("audit");
    }
    await flow.signal("go");
    return EDITION;
  }

  async rounds(flow: Flow, how: string, left: number): Promise<string> {
    await flow.signal("go");
    for (const round of [0, 1]) {
      const job = await flow.signal<string>("job", { step: `take ${round}` });
      flow.step(`do ${round}`, () => this.log.push(job));
    }
    if (left === 1) return flow.id;
    if (how === "new") return flow.continueAsNew(how, left - 1);
    message<Saga>().rounds(how, left - 1);
    return "handed over";
  }

  async approval(flow: Flow, how: string): Promise<string> {
    const reused = how === "reused" ? flow.signal<string>("approve") : undefined;
    for (let round = 0; ; round++) {
      const approve = reused ?? flow.signal<string>("approve", { step: `approve ${round}` });
      const remind = flow.signal<string>("remind", { step: `remind ${round}` });
      const isApproved =
        how === "native"
          ? await Promise.race([approve.then(() => true), remind.then(() => false)])
          : (await flow.race(approve, remind)).step === approve.step;
      if (isApproved) return `${round}:${await approve}`;
      await flow.signal("resume", { step: `resume ${round}` });
    }
  }

  async parent(flow: Flow, peer: string): Promise<string> {
    try {
      return await call(flow, "child", peer).checkout(context.self!.id, "ok", DAY_MS);
    } catch (error) {
      if (!(error instanceof StepError)) throw error;
      return `child:${error.code}`;
    }
  }

  async refund(flow: Flow, url: string, how: string): Promise<string> {
    const giveBack = async () => await flow.task("refund", Saga.work, url);
    if (how === "explicit") await flow.compensate(giveBack);
    else {
      try {
        await flow.task("charge", Saga.work, "refuse");
      } catch {
        await giveBack();
      }
    }
    flow.step("refunded", () => this.log.push("refunded"));
    await flow.signal("never");
    return "unnoticed";
  }

  async order(flow: Flow, url: string, how: string): Promise<string> {
    const trail: string[] = [];
    const run = async (name: string, interruptible = false) => {
      await flow.task({ name, interruptible }, Saga.work, `ask ${url}`);
      trail.push(name);
    };
    try {
      await run("card");
    } catch {
      await run("fallback");
    }
    try {
      if (how === "waits") await flow.signal("packed");
      await run("ship", how === "interruptible");
    } catch (error) {
      trail.push((error as StepError).code);
      await run("refund");
      await flow.compensate(() => flow.sleep("veto", 1));
      await run("release");
    } finally {
      await run("unlock");
    }
    return trail.join();
  }

  async siblings(flow: Flow): Promise<string> {
    try {
      await Promise.all([flow.task("a", Saga.work, "refuse"), flow.signal("never")]);
      return "unnoticed";
    } catch (error) {
      return (error as StepError).code;
    }
  }

  async row(flow: Flow, tasks: number, rounds: number): Promise<string> {
    for (let index = 0; index < tasks; index++) await flow.task(`task ${index}`, Saga.work, "ok");
    const counts = [];
    for (let round = 0; round < rounds; round++) {
      await flow.signal("go", { step: `go ${round}` });
      counts.push(flow.step(`count ${round}`, () => ++this.count));
    }
    return counts.join();
  }

  async grind(flow: Flow, pages: number, rounds: number): Promise<string> {
    for (let index = 0; index < 16; index++) flow.step(`step ${index}`, () => ++this.count);
    for (let index = 0; index < pages; index++) {
      await flow.sleep(`page ${index}`, 1);
      for (let round = 0; round < rounds; round++);
    }
    while (isNew());
    return await flow.signal<string>("go");
  }

  async long(flow: Flow, steps: number, bytes: number): Promise<string> {
    flow.step("fill", () => {
      this.ballast = Array.from({ length: 1000 }, () => "x".repeat(100));
    });
    let sum = 0;
    for (let index = 0; index < steps; index++) {
      const text = flow.step(`${index}`, () => {
        this.count++;
        return "x".repeat(bytes);
      });
      sum += text.length;
    }
    await flow.signal("go");
    return `${sum}`;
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
      case "read": {
        const count = this.count; // the stale read
        await flow.sleep("a", 1 + count);
        return "unnoticed";
      }
      case "config":
        await flow.sleep("a", Number(config("LIMIT") ?? 1));
        return "unnoticed";
      case "unawaited":
        ["mail"].forEach(async (name) => await flow.task(name, Saga.work, "ok"));
        return "unnoticed";
      case "forgotten":
        flow.task("mail", Saga.work, "refuse");
        await flow.signal("go");
        return "unnoticed";
      case "abandoned":
        flow.signal("never").abandon();
        return "abandoned";
      case "misfit":
        await flow.signal<number>("go");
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
        if (!isNew()) throw new Error("a bug in the first edition");
        return "fixed";
    }
  }
}

async function ask(url: string): Promise<string> {
  const response = await fetch(url, { method: "POST" });
  if ((await response.text()).startsWith("no")) throw new MethodError("refused");
  return "agreed";
}

/** Pays two people and crashes. The next attempt pays them in the other order. */
async function pay(url: string, attempt: number): Promise<string> {
  for (const name of attempt === 1 ? ["ann", "bob"] : ["bob", "ann"]) {
    const response = await fetch(`${url}/${name}`, { method: "POST" });
    await response.text();
  }
  if (attempt === 1) throw new Error("a bug in the first attempt");
  return "paid";
}

/** Emits each line of the response as it arrives. Returns their number. */
async function emitLines(url: string): Promise<number> {
  const response = await fetch(url, { method: "POST" });
  let count = 0;
  let rest = "";
  for await (const text of response.body!.pipeThrough(new TextDecoderStream())) {
    const lines = (rest + text).split("\n");
    rest = lines.pop()!;
    for (const line of lines) emit("token", line);
    count += lines.length;
  }
  if (rest === "") return count;
  emit("token", rest);
  return count + 1;
}
