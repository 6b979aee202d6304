import type { IsWorkflow, Passed } from "./index.js";

/** The methods of `T` on a test server. A workflow returns as soon as it is accepted. */
export type Tested<T> = {
  [K in keyof T as T[K] extends (...args: never) => unknown ? K : never]: T[K] extends (...args: infer A) => infer R
    ? (...args: Passed<A>) => Promise<IsWorkflow<A> extends true ? WorkflowHandle<Awaited<R>> : Awaited<R>>
    : never;
};

/** A workflow that a test has started. */
export interface WorkflowHandle<R> {
  /** The id of its asynchronous call. */
  readonly id: string;
  /** Waits for its end, for up to 30 seconds. Throws a `CallError` if it has failed. */
  result(): Promise<R>;
  /** A workflow that waits is `running`. */
  state(): Promise<"pending" | "running" | "done" | "failed">;
  /** Lets the steps that it waits for fail with `cancelled`. */
  cancel(): Promise<void>;
}

/** What a method has emitted, or a `task` has published. */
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

/**
 * A real server for tests. Its data is in memory, and tests move its clock. The program `oprc` must be in the `PATH`, or the
 * environment variable `OPRC_BINARY` names it. The server ends with the tests.
 */
export class TestServer {
  private constructor();

  /**
   * The server that all tests of this process share. It has the classes of the project in the current directory, which is built
   * first if it has changed. Tests also share the clock: one that advances it can make the timers of others run.
   */
  static shared(): Promise<TestServer>;

  /** Starts a server with the classes of these projects: directories with an `oprc.toml`. */
  static start(...projects: string[]): Promise<TestServer>;

  /** The URL of the server, for other clients. */
  readonly url: string;

  /**
   * An object of a class; by default a new one with an id of its own. Its methods throw a `CallError` if they fail: with the code
   * `function-error` and the error in `payload` if the method has thrown a `MethodError`. For any other exception, the message has
   * its text and its stack.
   */
  object<T>(className: string, id?: string): Tested<T>;

  /** The functions of a class, which run without an object. */
  functions<T>(className: string): Tested<T>;

  /** What an object has emitted and published, from the beginning. It waits for more until the loop is left. */
  events(className: string, id: string): AsyncGenerator<Emitted, void>;

  /** Names your own classes whose instances are arguments or results: `server.useClasses({ Money })`. */
  useClasses(classes: Record<string, Function>): void;

  /** Advances the clock by some milliseconds, and waits until the messages, timers and schedules that are due have run. */
  advance(ms: number): Promise<void>;

  /** Waits until no message, timer or schedule is due, and no task runs. A workflow that waits does not count. */
  waitUntilIdle(): Promise<void>;

  /** Kills the server and starts it again. The objects keep their state. */
  restart(): Promise<void>;

  /** Lets the server crash when it reaches this point for the next time. It starts again by itself. */
  crashAt(point: CrashPoint): Promise<void>;

  /** Ends the server. */
  stop(): Promise<void>;
}
