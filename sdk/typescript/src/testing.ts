/**
 * Tests of classes with a real server.
 *
 * @module oprc-sdk/testing
 */

import { spawn, type ChildProcessByStdio } from "node:child_process";
import { randomUUID } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import type { Socket } from "node:net";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import type { ReadableStream } from "node:stream/web";
import { setTimeout as sleep } from "node:timers/promises";

import { Call, methods } from "./calls.js";
import { Declaration, type Declared } from "./declaration.js";
import type { ErrorCode } from "./error_codes.js";
import { CallError } from "./errors.js";
import type { Claims, IsWorkflow, Passed } from "./index.js";
import { parse, stringify, type Json, type JsonObject } from "./json.js";
import { letters } from "./names.js";

/** The methods of `T` on a test server. A workflow returns as soon as it is accepted. */
export type Tested<T> = {
  [K in keyof T as T[K] extends (...args: never) => unknown ? K : never]: T[K] extends (
    ...args: infer A
  ) => infer R
    ? (
        ...args: Passed<A>
      ) => Promise<IsWorkflow<A> extends true ? WorkflowHandle<Awaited<R>> : Awaited<R>>
    : never;
};

/** A workflow that a test has started. */
export interface WorkflowHandle<R> {
  /** The id of its asynchronous call. */
  readonly id: string;
  /** Waits for its end, for up to 30 seconds. Throws a `CallError` if it has failed or paused. */
  result(): Promise<R>;
  /** A workflow that waits is `running`. */
  state(): Promise<"pending" | "running" | "paused" | "done" | "failed">;
  /** Lets the steps that it waits for fail with `cancelled`. */
  cancel(): Promise<void>;
}

/** What a method or a `task` has emitted. */
export type Emitted = { topic: string; payload: unknown; task?: { key: string; attempt: number } };

/** Where a test can let the server crash. */
export type CrashPoint =
  | "before-turn"
  | "before-commit"
  | "after-turn"
  | "after-call"
  | "after-request"
  | "after-prepare"
  | "after-decision";

/** The pipes of a child process are sockets. */
type ServerProcess = ChildProcessByStdio<Socket, Socket, null>;
type RequestOptions = RequestInit & { headers?: Record<string, string> };
type Answer = { isOk: boolean; text: string };
/** Sends a request to the REST API, and returns the text of the response. */
type Send = (path: string, options?: RequestOptions) => Promise<string>;

// What the test kit reads of the documents of the REST API.
type Problem = {
  code: ErrorCode;
  detail: string;
  hint?: string;
  error?: Json;
  backtrace?: string;
  invocation_id?: string;
};
type LogLine = { invocation: string; stream: string; line: string; backtrace?: string };
type Invocation = {
  id: string;
  state: "pending" | "running" | "paused" | "done" | "failed";
  result?: Json;
  problem?: Problem;
};
type EventBatch = { emitted?: Emitted[]; task?: Emitted["task"] };
type MethodDescription = { name: string; workflow?: boolean };

/** Time for which a call is repeated while the server starts again. */
const RETRY_MS = 30_000;
const RETRY_PAUSE_MS = 20;
/** HTTP status of a call that the server cannot run yet, because it recovers from a crash. */
const UNAVAILABLE = 503;
/** Time for which a test waits for the end of a workflow. */
const RESULT_WAIT = "30s";

let shared: Promise<TestServer> | undefined;

/** What the last build of those projects that are in TypeScript has read from their source. */
function declarationOf(projects: string[]): Declaration {
  const files = projects.map((project) =>
    join(
      project.endsWith(".toml") ? dirname(project) : project,
      "target/oprc-sdk/declaration.json",
    ),
  );
  const declared: Declared[] = files
    .filter((file) => existsSync(file))
    .map((file) => JSON.parse(readFileSync(file, "utf8")));
  return new Declaration({
    classes: Object.assign({}, ...declared.map(({ classes }) => classes)),
    callees: Object.assign({}, ...declared.map(({ callees }) => callees)),
  });
}

/**
 * The exception for a problem. Its message has the error of the method, or the exception in the
 * class with its stack.
 */
function failure(
  callee: string,
  call: Call,
  { code, detail, hint, error, backtrace }: Problem,
): CallError {
  if (code === "function-error" && error !== undefined) {
    return new CallError(
      callee,
      code,
      typeof error === "string" ? error : stringify(error),
      call.error(error),
    );
  }
  return new CallError(
    callee,
    code,
    detail,
    undefined,
    [hint, backtrace].filter(Boolean).join("\n"),
  );
}

/** An unsecured JWT (RFC 7519, section 6), which only `oprc dev` and test servers accept. */
function tokenFor(claims: Claims): string {
  if (!claims?.sub) {
    throw new TypeError('a user needs an id: write as("ann") or as({ sub: "ann" })');
  }
  const encoded = (part: object) => Buffer.from(JSON.stringify(part)).toString("base64url");
  return `${encoded({ alg: "none" })}.${encoded(claims)}.`;
}

/** `id` is that of the asynchronous call. */
function workflowHandle(
  callee: string,
  call: Call,
  id: string,
  send: Send,
  fail: (problem: Problem) => Promise<never>,
): WorkflowHandle<unknown> {
  const path = `invocations/${id}`;
  return {
    id,
    state: async () => (parse(await send(path)) as Invocation).state,
    cancel: async () => void (await send(`${path}/cancel`, { method: "POST" })),
    async result() {
      const { state, result, problem } = parse(
        await send(`${path}?wait=${RESULT_WAIT}`),
      ) as Invocation;
      if (problem) return fail(problem);
      if (state !== "done") {
        throw new Error(
          `${callee} has not ended in ${RESULT_WAIT}: advance the clock, or send the signal that it waits for`,
        );
      }
      return call.result(result === undefined ? "" : stringify(result));
    },
  };
}

/**
 * A real server for tests. Its data is in memory, and tests move its clock. The program `oprc` must
 * be in the `PATH`, or the environment variable `OPRC_BINARY` names it. The server ends with the
 * tests.
 */
export class TestServer {
  /** The URL of the server, for other clients. */
  readonly url: string;
  /** After {@link TestServer.as}, the token of the user: `createClient(server.as("ann"))`. */
  readonly token: string | undefined;
  /** The endpoint on which workers join. `null` unless a manifest has `[class.external]`. */
  readonly mesh: string | null;
  #process: ServerProcess;
  #control: string;
  #declaration: Declaration;
  #described = new Map<string, Promise<Answer>>();

  /**
   * The server that all tests of this process share. It has the classes of the project in the
   * current directory, which is built first if it has changed. Tests also share the clock: one that
   * advances it can make the timers of others run.
   */
  static shared(): Promise<TestServer> {
    shared ??= TestServer.start(".");
    return shared;
  }

  /** Starts a server with the classes of these projects: directories with an `oprc.toml`. */
  static async start(...projects: string[]): Promise<TestServer> {
    const program = process.env.OPRC_BINARY || "oprc";
    // The server builds the projects, and `oprc deploy` may later upload that output. With the test
    // runner's NODE_ENV, a bundler would put the development builds of libraries into a page.
    const env = { ...process.env };
    if (env.NODE_ENV === "test") delete env.NODE_ENV;

    const child = spawn(program, ["test-server", ...projects], {
      env,
      stdio: ["pipe", "pipe", "inherit"],
    }) as ServerProcess;
    const line = await new Promise<string>((resolve, reject) => {
      const missing = `cannot start ${program}: add oprc to the PATH, or set OPRC_BINARY`;
      child.once("error", (cause) => reject(new Error(missing, { cause })));
      child.once("exit", () =>
        reject(new Error("oprc test-server did not start; its messages say why")),
      );
      createInterface({ input: child.stdout }).once("line", resolve);
    });
    // Node.js can end while the server runs. This closes the server's standard input, which ends
    // it.
    for (const handle of [child, child.stdin, child.stdout]) handle.unref();
    return new TestServer(
      child,
      JSON.parse(line),
      declarationOf(projects.length > 0 ? projects : ["."]),
    );
  }

  private constructor(
    child: ServerProcess,
    { url, control, mesh }: { url: string; control: string; mesh: string | null },
    declaration: Declaration,
  ) {
    this.#declaration = declaration;
    this.#process = child;
    this.#control = control;
    this.url = url;
    this.mesh = mesh;
  }

  /**
   * The same server as a signed-in user sees it, with the rules of production: `@public` and
   * `authorize` decide. `user` is an id, or the claims of a token. Without this, a test has the
   * rights of an operator, and no `context.user`.
   */
  as(user: string | (Claims & { sub: string })): TestServer & { readonly token: string } {
    return this.#withToken(tokenFor(typeof user === "string" ? { sub: user } : user));
  }

  /** The same server as a visitor without a token sees it, with the rules of production. */
  asVisitor(): TestServer & { readonly token: string } {
    return this.#withToken("dev.");
  }

  #withToken(token: string): TestServer & { readonly token: string } {
    const addresses = { url: this.url, control: this.#control, mesh: this.mesh };
    const view = new TestServer(this.#process, addresses, this.#declaration);
    view.#described = this.#described;
    return Object.assign(view, { token });
  }

  /**
   * An object of a class; by default a new one with an id of its own. Its methods throw a
   * `CallError` if they fail: with the code `function-error` and the error in `payload` if the
   * method has thrown a `MethodError`. For any other exception, the message has its text and its
   * stack.
   */
  object<T>(className: string, id: string = randomUUID()): Tested<T> {
    return this.#methods(
      className,
      `${className}/${id}`,
      `${className}/objects/${encodeURIComponent(id)}/invoke`,
    );
  }

  /** The functions of a class, which run without an object. `typeof Board` has the static ones. */
  functions<T>(className: string): Tested<T> {
    return this.#methods(className, className, `${className}/functions`);
  }

  /**
   * Sends a request to the HTTP handler of a class, which sees this `path`:
   * `server.fetch("Shop", "/cart", { method: "POST", body })`. Redirects are not followed.
   */
  fetch(className: string, path = "/", options?: RequestInit): Promise<Response> {
    const url = `${this.url}/api/v1/classes/${className}/http/${path.replace(/^\//, "")}`;
    const headers = {
      ...this.#credentials(),
      ...Object.fromEntries(new Headers(options?.headers)),
    };
    return fetch(url, { redirect: "manual", ...options, headers });
  }

  /**
   * What an object and its tasks have emitted, from the beginning. It waits for more until the loop
   * is left. A user needs the scope `read` for this.
   */
  async *events(className: string, id: string): AsyncGenerator<Emitted, void> {
    const response = await fetch(
      `${this.url}/api/v1/classes/${className}/objects/${encodeURIComponent(id)}/events?since=oldest`,
      { headers: this.#credentials() },
    );
    if (!response.ok) throw new Error(`the events of ${className}/${id}: ${await response.text()}`);
    const input = Readable.fromWeb(response.body as ReadableStream);
    try {
      for await (const line of createInterface({ input })) {
        if (!line.startsWith("data:")) continue;
        const { emitted, task } = parse(line.slice("data:".length)) as EventBatch;
        if (!emitted) throw new Error(`the events of ${className}/${id} are incomplete: ${line}`);
        yield* emitted.map((event) => (task ? { ...event, task } : event));
      }
    } finally {
      input.destroy();
    }
  }

  /**
   * Names your own classes whose instances are arguments or results:
   * `server.useClasses({ Money })`.
   */
  useClasses(classes: Record<string, { prototype: object }>): void {
    Object.assign(this.#declaration.constructors, classes);
  }

  /**
   * Advances the clock by some milliseconds, and waits until the messages, timers and schedules
   * that are due have run.
   */
  advance(ms: number): Promise<void> {
    return this.#request("advance", { ms: Math.ceil(ms) });
  }

  /**
   * Waits until no message, timer or schedule is due, and no task runs. A workflow that waits does
   * not count.
   */
  waitUntilIdle(): Promise<void> {
    return this.#request("wait-until-idle", {});
  }

  /**
   * Sets a secret of a class, which `config(name)` returns in each later call. Tests that share the
   * server also share it.
   */
  setSecret(className: string, name: string, value: string): Promise<void> {
    return this.#configure(className, "secrets", { [name]: value });
  }

  /** Like {@link TestServer.setSecret}, for a setting. It replaces the default of the manifest. */
  setConfig(className: string, name: string, value: string): Promise<void> {
    return this.#configure(className, "config", { [name]: value });
  }

  /** Kills the server and starts it again. The objects keep their state. */
  restart(): Promise<void> {
    return this.#request("restart", {});
  }

  /**
   * Lets the server crash when it reaches this point for the next time. It starts again by itself.
   */
  crashAt(point: CrashPoint): Promise<void> {
    return this.#request("crash", { at: point });
  }

  /** Ends the server. */
  async stop(): Promise<void> {
    if (this.#process.exitCode !== null) return;
    const ended = new Promise((resolve) => this.#process.once("exit", resolve));
    this.#process.ref();
    this.#process.stdin.end();
    await ended;
  }

  #credentials(): Record<string, string> {
    return this.token ? { authorization: `Bearer ${this.token}` } : {};
  }

  async #request(path: string, body: JsonObject): Promise<void> {
    const headers = { "Content-Type": "application/json" };
    const response = await fetch(`${this.#control}/${path}`, {
      method: "POST",
      headers,
      body: JSON.stringify(body),
    });
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
    await response.arrayBuffer();
  }

  async #configure(className: string, kind: string, values: JsonObject): Promise<void> {
    const { isOk, text } = await this.#send(className, `classes/${className}/${kind}`, {
      method: "PATCH",
      body: JSON.stringify(values),
    });
    if (!isOk) throw new Error(`cannot change the ${kind} of ${className}: ${text}`);
  }

  #methods<T>(className: string, target: string, path: string): Tested<T> {
    return methods(async (name, args) => {
      const { workflow } = (await this.#describe(className, name)) ?? {};
      const call = new Call(this.#declaration, className, name, args);
      const callee = `${target}.${name}`;
      const fail = async (problem: Problem) => {
        throw failure(callee, call, await this.#explained(className, problem));
      };
      const send: Send = async (route, options) => {
        const { isOk, text } = await this.#send(callee, route, {
          ...options,
          headers: { ...this.#credentials(), ...options?.headers },
        });
        return isOk ? text : fail(parse(text) as Problem);
      };
      const headers: Record<string, string> = workflow ? { Prefer: "respond-async" } : {};
      const text = await send(`classes/${path}/${call.method}`, {
        method: "POST",
        headers,
        body: call.payload,
      });
      return workflow
        ? workflowHandle(callee, call, (parse(text) as Invocation).id, send, fail)
        : call.result(text);
    });
  }

  /** A user gets only the id of an exception. This adds its text and stack from the log. */
  async #explained(className: string, problem: Problem): Promise<Problem> {
    if (!this.token || !problem.invocation_id || problem.code === "function-error") return problem;

    const { text } = await this.#send(className, `classes/${className}/logs`);
    const { items = [] }: { items?: LogLine[] } = JSON.parse(text);
    const logged = items.findLast(
      ({ stream, invocation }) => stream === "host" && invocation === problem.invocation_id,
    );
    if (!logged) return problem;
    return {
      ...problem,
      backtrace: `hidden from the user: ${logged.line}\n${logged.backtrace ?? ""}`,
    };
  }

  /** The server's description of a method; undefined if the class has none of this name. */
  async #describe(className: string, name: string): Promise<MethodDescription | undefined> {
    // one request for each class, so that calls leave in the order in which they were made
    if (!this.#described.has(className)) {
      this.#described.set(className, this.#send(className, `classes/${className}`));
    }
    const { text } = await this.#described.get(className)!;
    const described: { methods?: MethodDescription[] } = JSON.parse(text);
    return described.methods?.find((method) => letters(method.name) === letters(name));
  }

  /**
   * Sends a request until the server can answer it. The idempotency key makes a call take effect
   * once.
   */
  async #send(target: string, path: string, options: RequestOptions = {}): Promise<Answer> {
    const headers = {
      Accept: "application/json",
      "Content-Type": "application/json",
      "Idempotency-Key": randomUUID(),
      ...options.headers,
    };
    const end = Date.now() + RETRY_MS;
    for (;;) {
      try {
        const response = await fetch(`${this.url}/api/v1/${path}`, { ...options, headers });
        const text = await response.text();
        if (response.status !== UNAVAILABLE || Date.now() >= end) {
          return { isOk: response.ok, text };
        }
      } catch (error) {
        if (Date.now() >= end) {
          throw new Error(`${target}: the test server does not respond`, { cause: error });
        }
      }
      await sleep(RETRY_PAUSE_MS);
    }
  }
}
