import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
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
      const call = new Call(this.#declaration, className, name, await this.#signature(className, name), args);
      const callee = `${target}.${call.method}`;
      const { isOk, text } = await this.#send(callee, `${path}/${call.method}`, call.payload);
      if (isOk) return call.result(text);
      throw failure(callee, call, parse(text));
    });
  }

  /** The signature of a method in WIT; undefined if the class has none of this name. */
  async #signature(className, name) {
    // one request for each class, so that calls leave in the order in which they were made
    if (!this.#described.has(className)) this.#described.set(className, this.#send(className, className));
    const { methods = [] } = JSON.parse((await this.#described.get(className)).text);
    return methods.find((method) => letters(method.name) === letters(name))?.signature;
  }

  /** Sends a call, or without `body` a GET, until the server can answer it. The idempotency key makes a call take effect once. */
  async #send(target, path, body) {
    const headers = { Accept: "application/json", "Content-Type": "application/json", "Idempotency-Key": randomUUID() };
    const end = Date.now() + RETRY_MS;
    for (;;) {
      try {
        const response = await fetch(`${this.url}/api/v1/classes/${path}`, body ? { method: "POST", headers, body } : {});
        const text = await response.text();
        if (response.status !== UNAVAILABLE || Date.now() >= end) return { isOk: response.ok, text };
      } catch (error) {
        if (Date.now() >= end) throw new Error(`${target}: the test server does not respond`, { cause: error });
      }
      await sleep(RETRY_PAUSE_MS);
    }
  }
}
