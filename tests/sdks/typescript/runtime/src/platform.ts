import { createDiffieHellman, createHmac, createSecretKey } from "node:crypto";
import { context, MethodError, remote } from "oprc-sdk";

import { outcomesOf } from "./crypto_cases.js";
import { engineCases } from "./engine_cases.js";
import { cases } from "./platform_cases.js";

async function greet(user?: { name: string }) {
  await null;
  return user!.name; // line: greet
}

const greetByArrow = async () => await greet();
/** Drops the results of a callback, as `each` of lodash does. */
const each = (callback: () => unknown) => Array.from([undefined], callback).length;
const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

class Greeter {
  count = 0;

  async greet() {
    await greet();
  }

  bound() {
    each(this.greet.bind(this));
  }

  unbound() {
    [1].forEach(this.greet, this);
  }

  tested() {
    return typeof this.greet();
  }

  postponed() {
    setTimeout(() => this.count++, 3_600_000); // line: postponed
  }
}

const failures: Record<string, () => unknown> = {
  exception: () => greet(),
  unhandled: () => void greet(),
  forEach: () => [1].forEach(async () => await greet()),
  returned: () =>
    [1].forEach(() => {
      return greet();
    }),
  declared: () => each(greet),
  arrow: () => each(greetByArrow),
  nested() {
    return each(later);
    async function later() {
      await greet();
    }
  },
  bound: () => new Greeter().bound(),
  unbound: () => new Greeter().unbound(),
  tested: () => new Greeter().tested(),
  unfinished: () => void pause(3_600_000), // line: unfinished
  postponed: () => new Greeter().postponed(),
  pushed: (all: unknown[] = []) => all.push(greet()),
  listed: () => [greet()],
  assigned: (all: unknown[] = []) => void (all[0] = greet()),
  timer: () => new Promise(() => setTimeout(() => JSON.parse("{"))), // line: timer
  denied: async () => await fetch("http://127.0.0.1:1/?secret"), // line: denied
  refused: () => Promise.reject(new MethodError("no")),
  algorithm: () => crypto.subtle.generateKey({ name: "X448" }, true, []),
  node: () => createDiffieHellman(2048),
  publicKeyForHmac: () => createHmac("sha256", "-----BEGIN RSA PUBLIC KEY-----"),
  publicKeyAsSecret: () => createSecretKey("-----BEGIN PUBLIC KEY-----"),
  locale: () => (1).toLocaleString(["fr", "FR"].join("-")),
  overflow: () => [failures.overflow()], // line: overflow
  member: () => navigator.sendBeacon("/"), // line: member
  zone: () => new Date().toLocaleString("en-US", { timeZone: "Mars/Olympus" }),
};

export default class Cases {
  notes: string[] = [];

  async run(name: string, origins: string[]): Promise<string> {
    return JSON.stringify(await cases[name](...origins));
  }

  async cryptography(name: string, inputs: string): Promise<string> {
    return outcomesOf(name, inputs);
  }

  async fail(name: string): Promise<void> {
    this.notes.push(name);
    await failures[name]();
  }

  async engine(name: string, input: string): Promise<string> {
    return JSON.stringify(await engineCases[name](JSON.parse(input)));
  }

  /** What Node.js cannot be compared with. */
  others(): string[] {
    return [
      process.env.GREETING,
      new URLPattern({ pathname: "/a/:id" }).exec("http://a/a/7").pathname.groups.id,
    ];
  }

  forget(api: string): void {
    fetch(`${api}/echo`).then(({ status }) => this.notes.push(`${status}`));
  }

  /** Leaves only work behind that nothing needs. */
  async race(): Promise<void> {
    const controller = new AbortController();
    setTimeout(() => controller.abort(), 3_600_000);
    clearTimeout(setTimeout(() => this.notes.push("cleared"), 3_600_000));
    const connection = { close: Promise.race.bind(Promise, []) };
    await Promise.race([pause(1), pause(3_600_000)]);
    this.notes.push(greetByArrow.name, greetByArrow.constructor.name);
    connection.close();
  }

  /** Passes values that differ in each call to the object `ID-witness`, and returns them. */
  async draw(api: string): Promise<string> {
    const order: unknown[] = [];
    const timers = [1, 2, 3, 4, 5].map(
      (name) => new Promise((resolve) => setTimeout(resolve, Math.random() * 20, name)),
    );
    const echoed = fetch(`${api}/echo`).then((response) => response.text());
    await Promise.all([...timers, echoed].map(async (event) => order.push(await event)));
    const curve = { name: "ECDSA", namedCurve: "P-256" };
    const { publicKey } = await crypto.subtle.generateKey(curve, false, ["sign"]);
    const drawn = JSON.stringify([
      Math.random(),
      crypto.randomUUID(),
      Date.now(),
      (await crypto.subtle.exportKey("jwk", publicKey)).x,
      performance.now(),
      order,
    ]);
    remote<Cases>("Cases", `${context.self!.id}-witness`).note(drawn);
    return drawn;
  }

  note(text: string): void {
    this.notes.push(text);
  }

  read(): string[] {
    return this.notes;
  }
}
