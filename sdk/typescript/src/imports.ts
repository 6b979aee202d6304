import type { ErrorCode, FailureCode } from "./error_codes.js";
import type { Flow } from "./method_types.js";

// The interfaces of wit/odgm.wit and wit/config.wit as QuickJS presents them, as far as the SDK
// uses them.

/** QuickJS returns `null` for none, and also accepts `undefined`. */
export type Option<T> = T | null | undefined;
export type Result<T, E> = { tag: "ok"; val: T } | { tag: "err"; val: E };

export interface ObjectRef {
  class: string;
  id: string;
}

/** Why a task, a request or a step has no result. */
export type HostFailure = {
  code: FailureCode;
  detail: string;
  /** The method's own error, as JSON text. */
  error?: string | null;
};

export type Problem = { code: ErrorCode; detail: string };

/** What `invoke` and `call` of {@link Objects} throw. */
export type InvokeError = { tag: "failed"; val: string } | { tag: "problem"; val: Problem };

/** Times are in milliseconds. */
export type DueTime = { tag: "now" } | { tag: "delay" | "at"; val: bigint };

export interface Config {
  get(name: string): Option<string>;
  getAll(): [string, string][];
}

export type Receiver = { tag: "all" } | { tag: "connection"; val: string };

export interface Connections {
  list(): { id: string; user: Option<string> }[];
  sendText(to: Receiver, text: string): void;
  sendBytes(to: Receiver, bytes: Uint8Array): void;
  close(to: Receiver, reason: string): void;
}

export interface Identity {
  id: string;
  /** JSON text. */
  claims: string;
}

export interface Context {
  self(): Option<ObjectRef>;
  invocationId(): string;
  user(): Option<Identity>;
  callingClass(): Option<string>;
  hasClientLeft(): boolean;
  deadline(): bigint;
  headers(): [string, string][];
  abort(kind: "trap" | "invalid-argument" | "misuse", message: string, stack: string): never;
  propagate(error: string): never;
}

export interface Events {
  emit(topic: string, payload: Uint8Array): void;
}

/** `keys` and `values` are JSON arrays. */
export interface JsonPage {
  keys: string;
  values: Option<string>;
  more: boolean;
}

/** The part of the interface `fields` that reads and writes values. */
export interface FieldStore {
  getText(key: string): Option<string>;
  getJson(prefix: string, keys: string[]): Option<string>;
  missing(keys: string[]): string[];
  setText(key: string, value: string): void;
  initialize(key: string, value: Uint8Array): void;
  delete(key: string): boolean;
  scanJson(
    prefix: string,
    start: string,
    end: Option<string>,
    reverse: boolean,
    limit: number,
  ): JsonPage;
  collectionSize(name: string): bigint;
  clearCollection(name: string): boolean;
}

export interface Fields extends FieldStore {
  expire(key: string, after: Option<bigint>): void;
  clear(): void;
  erase(): void;
}

export interface Messages {
  send(
    to: ObjectRef,
    method: string,
    payload: Uint8Array,
    options: { due: DueTime; key: Option<string> },
  ): void;
  cancel(key: string): boolean;
  request(to: ObjectRef, method: string, payload: Uint8Array, reply: string, key: string): void;
}

export interface Objects {
  invoke(object: ObjectRef, method: string, payload: Uint8Array): Uint8Array;
  invokeAsCaller(object: ObjectRef, method: string, payload: Uint8Array): Uint8Array;
  call(className: string, name: string, payload: Uint8Array): Uint8Array;
  /** The request and the result are JSON. Throws a {@link Problem} for a malformed request. */
  runQuery(className: string, request: string): string;
}

export interface Tasks {
  start(name: string, payload: Uint8Array, key: Option<string>, reply: Option<string>): void;
  cancel(key: string): void;
  current(): Option<{ owner: ObjectRef; id: string; key: string; attempt: number }>;
}

export interface Workflows {
  id(): string;
  enter(): void;
  noteAccess(description: string): void;
  beginStep(name: string): Option<Uint8Array>;
  endStep(value: Uint8Array): void;
  noteFailure(): void;
  call(name: string, to: ObjectRef, method: string, payload: Uint8Array): void;
  runTask(name: string, task: string, payload: Uint8Array): void;
  sleep(name: string, until: DueTime): void;
  awaitSignal(name: string, signal: string, timeout: Option<bigint>): void;
  limit(name: string, attempts: Option<number>, timeout: Option<bigint>): void;
  allowInterruption(name: string): void;
  beginCompensation(): void;
  endCompensation(): void;
  next(): { step: string; outcome: Result<Uint8Array, HostFailure> };
  setAside(name: string): void;
  leave(name: string): void;
  resume(name: string): void;
  abandon(name: string): void;
  patched(name: string): boolean;
  removed(name: string): void;
  renamed(oldName: string, newName: string): void;
  rejectValue(name: string, detail: string): never;
  continueAsNew(payload: Uint8Array): never;
  propagate(name: string): void;
  signal(name: string, payload: Uint8Array, workflow: Option<string>): void;
  cancel(workflow: Option<string>): void;
}

/** What the folder `runtime` provides. Only a component can load its modules. */
export interface Runtime {
  complete<T>(
    method: () => unknown,
    onResult: (result: unknown) => T,
    onError: (error: unknown) => T,
  ): T | Promise<T>;
  fail(error: unknown, prefix?: string): never;
  failIfUnhandled(isIgnored: (error: unknown) => boolean): void;
  locate(description: string): string;
  whenIdle(proceed: () => boolean): Promise<void>;
}

/** What the folder `workflow` provides. */
export interface Replay {
  runWorkflow(name: string, method: (flow: Flow) => unknown): Promise<unknown>;
}

export interface Imports {
  config: Config;
  connections: Connections;
  context: Context;
  events: Events;
  fields: Fields;
  messages: Messages;
  objects: Objects;
  replay: Replay;
  runtime: Runtime;
  tasks: Tasks;
  workflows: Workflows;
}
