import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";

import { Call, methods } from "./calls.js";
import { Declaration } from "./declaration.js";
import { CallError } from "./errors.js";
import { parse, stringify } from "./json.js";
import { letters } from "./names.js";

/** Time for which a call is repeated while the server starts again. */
const RETRY_MS = 30_000;
const RETRY_PAUSE_MS = 20;
/** HTTP status of a call that the server cannot run yet, because it recovers from a crash. */
const UNAVAILABLE = 503;
/** Time for which a test waits for the end of a workflow. */
const RESULT_WAIT = "30s";

let shared;

/** The classes of those projects that are in TypeScript, as their last build has declared them. */
function declarationOf(projects) {
  const files = projects.map((project) => join(project.endsWith(".toml") ? dirname(project) : project, "target/oprc-sdk/declaration.json"));
  const classes = files.filter((file) => existsSync(file)).map((file) => JSON.parse(readFileSync(file, "utf8")).classes);
  return new Declaration({ classes: Object.assign({}, ...classes) });
}

/** The exception for a problem. Its message has the error of the method, or the exception in the class with its stack. */
function failure(callee, call, { code, detail, error, backtrace }) {
  if (code === "function-error" && error !== undefined) {
    return new CallError(callee, code, typeof error === "string" ? error : stringify(error), call.error(error));
  }
  return new CallError(callee, code, detail, undefined, backtrace);
}

/** `id` is that of the asynchronous call. `send` returns the text of a response. */
function workflowHandle(callee, call, id, send) {
  const path = `invocations/${id}`;
  return {
    id,
    state: async () => parse(await send(path)).state,
    cancel: async () => void (await send(`${path}/cancel`, { method: "POST" })),
    async result() {
      const { state, result, problem } = parse(await send(`${path}?wait=${RESULT_WAIT}`));
      if (problem) throw failure(callee, call, problem);
      if (state !== "done") throw new Error(`${callee} has not ended in ${RESULT_WAIT}: advance the clock, or send the signal that it waits for`);
      return result === undefined ? undefined : call.result(stringify(call.returnsBytes ? (result.$base64 ?? result) : result));
    },
  };
}

export class TestServer {
  #process;
  #control;
  #declaration;
  #described = new Map();

  static shared() {
    shared ??= TestServer.start(".");
    return shared;
  }

  static async start(...projects) {
    const program = process.env.OPRC_BINARY ?? "oprc";
    const child = spawn(program, ["test-server", ...projects], { stdio: ["pipe", "pipe", "inherit"] });
    const line = await new Promise((resolve, reject) => {
      const missing = `cannot start ${program}: add oprc to the PATH, or set OPRC_BINARY`;
      child.once("error", (cause) => reject(new Error(missing, { cause })));
      child.once("exit", () => reject(new Error("oprc test-server did not start; its messages say why")));
      createInterface({ input: child.stdout }).once("line", resolve);
    });
    // Node.js can end while the server runs. This closes the server's standard input, which ends it.
    for (const handle of [child, child.stdin, child.stdout]) handle.unref();
    return new TestServer(child, JSON.parse(line), declarationOf(projects.length > 0 ? projects : ["."]));
  }

  constructor(child, { url, control }, declaration) {
    this.#declaration = declaration;
    this.#process = child;
    this.#control = control;
    this.url = url;
  }

  object(className, id = randomUUID()) {
    return this.#methods(className, `${className}/${id}`, `${className}/objects/${encodeURIComponent(id)}/invoke`);
  }

  functions(className) {
    return this.#methods(className, className, `${className}/functions`);
  }

  async *events(className, id) {
    const response = await fetch(`${this.url}/api/v1/classes/${className}/objects/${encodeURIComponent(id)}/events?since=oldest`);
    if (!response.ok) throw new Error(`the events of ${className}/${id}: ${await response.text()}`);
    const input = Readable.fromWeb(response.body);
    try {
      for await (const line of createInterface({ input })) {
        if (!line.startsWith("data:")) continue;
        const { emitted, task } = parse(line.slice("data:".length));
        if (!emitted) throw new Error(`the events of ${className}/${id} are incomplete: ${line}`);
        yield* emitted.map((event) => (task ? { ...event, task } : event));
      }
    } finally {
      input.destroy();
    }
  }

  useClasses(classes) {
    Object.assign(this.#declaration.constructors, classes);
  }

  advance(ms) {
    return this.#request("advance", { ms: Math.ceil(ms) });
  }

  waitUntilIdle() {
    return this.#request("wait-until-idle", {});
  }

  restart() {
    return this.#request("restart", {});
  }

  crashAt(point) {
    return this.#request("crash", { at: point });
  }

  async stop() {
    if (this.#process.exitCode !== null) return;
    const ended = new Promise((resolve) => this.#process.once("exit", resolve));
    this.#process.ref();
    this.#process.stdin.end();
    await ended;
  }

  async #request(path, body) {
    const headers = { "Content-Type": "application/json" };
    const response = await fetch(`${this.#control}/${path}`, { method: "POST", headers, body: JSON.stringify(body) });
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
    await response.arrayBuffer();
  }

  #methods(className, target, path) {
    return methods(async (name, args) => {
      const { signature, workflow } = (await this.#describe(className, name)) ?? {};
      const call = new Call(this.#declaration, className, name, signature, args);
      const callee = `${target}.${call.method}`;
      const send = async (path, options) => {
        const { isOk, text } = await this.#send(callee, path, options);
        if (!isOk) throw failure(callee, call, parse(text));
        return text;
      };
      const headers = workflow ? { Prefer: "respond-async" } : {};
      const text = await send(`classes/${path}/${call.method}`, { method: "POST", headers, body: call.payload });
      return workflow ? workflowHandle(callee, call, parse(text).id, send) : call.result(text);
    });
  }

  /** The server's description of a method; undefined if the class has none of this name. */
  async #describe(className, name) {
    // one request for each class, so that calls leave in the order in which they were made
    if (!this.#described.has(className)) this.#described.set(className, this.#send(className, `classes/${className}`));
    const { methods = [] } = JSON.parse((await this.#described.get(className)).text);
    return methods.find((method) => letters(method.name) === letters(name));
  }

  /** Sends a request until the server can answer it. The idempotency key makes a call take effect once. */
  async #send(target, path, options = {}) {
    const headers = { Accept: "application/json", "Content-Type": "application/json", "Idempotency-Key": randomUUID(), ...options.headers };
    const end = Date.now() + RETRY_MS;
    for (;;) {
      try {
        const response = await fetch(`${this.url}/api/v1/${path}`, { ...options, headers });
        const text = await response.text();
        if (response.status !== UNAVAILABLE || Date.now() >= end) return { isOk: response.ok, text };
      } catch (error) {
        if (Date.now() >= end) throw new Error(`${target}: the test server does not respond`, { cause: error });
      }
      await sleep(RETRY_PAUSE_MS);
    }
  }
}
