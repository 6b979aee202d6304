/// <reference path="./globals.d.ts" />
/**
 * The SDK for classes in TypeScript.
 *
 * A class of oprc is a plain class. Its properties are the state of one object: each is stored in the field with
 * its name, as JSON, and comes back with its declared type. A method reads and changes them like any other properties.
 * The changes are stored together when the method returns. If it throws, nothing is stored. An `async` method ends when all its
 * promises are settled.
 *
 * Its public methods can be called. The doc comment of a method describes it to callers. There, the tag `@readonly` marks a method
 * that only reads, and `@atomic` one that commits together with the objects that it calls.
 *
 * Work that takes long is a {@link task}, or a workflow: a method whose first parameter is a {@link Flow}.
 *
 * To change the stored shape, declare `static stateVersion = 2` and `static upgradeState(from: number, state: StoredState)`.
 *
 * A unit test creates the class with `new` and calls its methods. Messages, timers, tasks, signals and events then have no effect, and
 * calls of other objects throw. `oprc-sdk/testing` runs tests with a server.
 *
 * @module
 */

/**
 * The error that a method returns to its caller, with any value as its payload. Any other exception is a bug: the caller gets the
 * problem `trap`.
 */
export class MethodError<E = string> extends Error {
  constructor(payload: E);
  /** The error. With a hand-written world, it has the error type of the function's `result`. */
  readonly payload: E;
}

/** Why a call of another class has no result. The called method has stored nothing. */
export class CallError extends Error {
  /** `function-error` if the method returned an error, otherwise a code such as `not-found` or `denied`. */
  readonly code: string;
  /** The error that the method returned. */
  readonly payload: unknown;
}

/**
 * A map with one field for each entry, for state that is too large to read in every call. Keys are strings, values
 * are anything that a property can be. Entries are ordered by key. A change inside a value is stored, as in `map.get(key).count++`.
 *
 * In a unit test, the entries are in memory.
 */
export class FieldMap<V> implements Iterable<[string, V]> {
  get(key: string): V | undefined;
  set(key: string, value: V): this;
  has(key: string): boolean;
  /** Returns whether the entry existed. */
  delete(key: string): boolean;
  /** Deletes all entries. */
  clear(): void;
  /** The entries whose keys begin with `prefix`. */
  entries(prefix?: string): IterableIterator<[string, V]>;
  keys(prefix?: string): IterableIterator<string>;
  values(prefix?: string): IterableIterator<V>;
  [Symbol.iterator](): IterableIterator<[string, V]>;
}

/**
 * A list with one field for each element, for state that is too large to read in every call. Elements are anything that a
 * property can be, and a change inside one is stored. Adding or removing one at either end writes two fields, whatever the length.
 *
 * In a unit test, the elements are in memory.
 */
export class FieldList<V> implements Iterable<V> {
  readonly length: number;
  /** Returns an element. A negative index counts from the end. */
  at(index: number): V | undefined;
  /** Replaces an element. Throws a `RangeError` if there is none with this index. */
  set(index: number, value: V): this;
  /** Adds a last element, and returns the new length. */
  push(value: V): number;
  /** Adds a first element, and returns the new length. */
  unshift(value: V): number;
  /** Removes and returns the last element. */
  pop(): V | undefined;
  /** Removes and returns the first element. */
  shift(): V | undefined;
  /** Removes all elements. */
  clear(): void;
  [Symbol.iterator](): IterableIterator<V>;
}

/**
 * The fields of an object as they are stored, for `static upgradeState`. A key is the name of a property, or `stock/apple` for an entry
 * of a map. Values are read as plain JSON, so a `Date` is its text. They can be written in either form.
 */
export type StoredState = FieldMap<any>;

/** The methods that a class needs for the functions of a hand-written world: `implements Exports<typeof world>`. Each one can be `async`. */
export type Exports<W> = {
  [K in keyof W]: W[K] extends (...args: infer A) => infer R ? (...args: A) => R | Promise<R> : W[K];
};

/** The JSON in which a value is stored. An integer beyond 2^53 is a `bigint`. */
export type Stored<T> = T extends Date | Uint8Array
  ? string
  : T extends bigint
    ? number | bigint
    : T extends ReadonlySet<infer V>
      ? Stored<V>[]
      : T extends ReadonlyMap<infer K, infer V>
        ? Record<string, Stored<V>> | [Stored<K>, Stored<V>][]
        : T extends undefined
          ? null
          : T extends object
            ? { [K in keyof T]: Stored<T[K]> }
            : T;

/** Whether a method with the parameters `A` is a workflow. The second condition is for `any`. */
export type IsWorkflow<A> = A extends [infer First extends Flow, ...unknown[]] ? (unknown extends First ? false : true) : false;

/** The arguments that a caller passes for the parameters `A`: all but the flow. */
export type Passed<A extends unknown[]> = IsWorkflow<A> extends true ? (A extends [unknown, ...infer Rest] ? Rest : never) : A;

/** The methods of `T`, called on another object. A method cannot wait for a workflow. */
export type Remote<T> = {
  [K in keyof T as T[K] extends (...args: never) => unknown ? K : never]: T[K] extends (...args: infer A) => infer R
    ? IsWorkflow<A> extends true
      ? never
      : (...args: A) => Awaited<R>
    : never;
};

/** The methods of `T`, called later. */
export type Later<T> = {
  [K in keyof T as T[K] extends (...args: never) => unknown ? K : never]: T[K] extends (...args: infer A) => unknown
    ? (...args: Passed<A>) => void
    : never;
};

/** The methods of `T`, called as a step of a workflow. */
export type Steps<T> = {
  [K in keyof T as T[K] extends (...args: never) => unknown ? K : never]: T[K] extends (...args: infer A) => infer R
    ? (...args: Passed<A>) => Step<Awaited<R>>
    : never;
};

/** The argument of a method that a trigger calls. */
export type Change = {
  class: string;
  /** The id of the object. */
  object: string;
  action: "create" | "update" | "delete" | "complete" | "error";
  /** The key of the field, for changes of fields. */
  key?: string;
  /** The name of the method, for ends of methods. */
  method?: string;
  /** The version of the object after the commit; 0 if it no longer exists. */
  version: number;
  /** The old value of the field, if the trigger asks for values. */
  old?: Uint8Array;
  /** The new value of the field or the result of the method, if the trigger asks for values. */
  new?: Uint8Array;
  /** Why the method failed. */
  problem?: string;
};

/** When a message is due: now, after some milliseconds, or at a time. */
export type Due = { delay?: number; at?: never } | { at?: Date; delay?: never };

/**
 * An object of another class. Its methods wait for the result and throw a {@link CallError}. `T` is the class, or an
 * interface with the methods that you call: `remote<Stock>("Stock", "apple").reserve(3)`.
 *
 * The call is committed when its result arrives, also if this method fails later. So make calls last.
 */
export function remote<T>(className: string, id: string): Remote<T>;

/** The functions of a class, which run without an object. */
export function functions<T>(className: string): Remote<T>;

/** What {@link find} looks for. */
export type Query<K extends string = string> = {
  /** Conditions such as `status=open`, `status!=open`, `due<5` or `name^=Al` (begins with). Objects meet all of them. */
  where?: string[];
  /** Fields of the index to order the objects by, such as `-due,name`; `-` stands for descending order. */
  order?: string;
  /** Fields to return with each object, up to 8. */
  fields?: K[];
  /** The maximum number of objects, 1 to 1000; 100 by default. A page can have fewer even if more follow. */
  limit?: number;
  /** `next` of the page before. */
  after?: Uint8Array;
};

/** A page of objects that a query has found. */
export type Page<T> = {
  /** The objects, in the order of the query. A field that is missing or has more than 64 KiB is not in `fields`. */
  items: { id: string; version: number; fields: Partial<Stored<T>> }[];
  /** Where the next page begins; undefined on the last page. */
  next: Uint8Array | undefined;
};

/**
 * Finds objects of a class by the values of their fields:
 * `find<Order>("Order", { where: ["status=open"], order: "-due", fields: ["due"] })`.
 *
 * A class with many objects needs a fitting `[[class.index]]` in its manifest, or the query ends the call.
 */
export function find<T>(className: string, query?: Query<keyof T & string>): Page<T>;

/**
 * Sends a durable message: the method runs later, exactly once, if this method succeeds. For example
 * `message<Stock>("Stock", "apple", { delay: 60_000 }).release(3)`.
 */
export function message<T>(className: string, id: string, due?: Due): Later<T>;
/** Sends a message to this object. That is how a method starts a workflow: `message<Order>().checkout(items)`. */
export function message<T>(): Later<T>;

/**
 * Sends a message that gets exactly one reply: `request<Stock>("Stock", "apple", { reply: "reserved" }).reserve(3)`. The public method
 * `reply` of this object gets the {@link Outcome} with this `key`, which by default is the exported name of the called method.
 */
export function request<T>(className: string, id: string, options: { reply: string; key?: string }): Later<T>;

/** The only parameter of a method that gets the reply to a task or request. Leave the method out of `allow.methods` in the manifest. */
export type Outcome<T = unknown> = Success<T> | Failure;

export interface Success<T> {
  ok: true;
  /** The key of the task or request. */
  key: string;
  value: T;
}

export interface Failure {
  ok: false;
  /** The key of the task or request. */
  key: string;
  /** `function-error` for a {@link MethodError}, `cancelled`, or the problem of the last attempt, such as `trap`. */
  code: string;
  /** A description for people. */
  detail: string;
  /** The payload of the {@link MethodError}. */
  error?: unknown;
}

/**
 * Starts a static method of this class as a task, if this method succeeds: `task(Chat.generate, { reply: "answered" })(messages)`.
 * It can run for minutes, while the object answers other calls. After any exception but a {@link MethodError}, it runs again.
 */
export function task<A extends unknown[]>(method: (...args: A) => unknown, options?: TaskOptions): (...args: A) => void;

export type TaskOptions = {
  /** Names the task within this object. An unfinished task with this key is cancelled. By default it is unique. */
  key?: string;
  /** The public method of this object that gets the {@link Outcome}, exactly once. */
  reply?: string;
};

/** Cancels a task of this object, if it is unfinished when this method commits. Its reply tells whether it was. */
export function cancelTask(key: string): void;

/** In a task: sends a value to the event streams and WebSockets of its object at once. It is encoded as by {@link emit}. */
export function publish(topic: string, value: unknown): void;

/** A step that a workflow can wait for. It is rejected with a {@link StepError}. */
export interface Step<T> extends Promise<T> {
  /** Its name. */
  readonly step: string;
}

/** Why a step has no result. Its `code` can also be `cancelled`, or `timeout` for a signal. If it is not caught, the workflow fails. */
export class StepError extends CallError {
  /** The name of the step. */
  readonly step: string;
}

/**
 * The first parameter of a workflow: a method that can wait for days, while its object answers other calls.
 *
 * After each wait, the method runs again from its beginning, and the steps that have ended return their recorded results. So each
 * step needs a name of its own. `Promise.all` waits for several. The changes of a workflow are stored also if it throws a `MethodError`.
 */
export interface Flow {
  /** The id of this workflow, for {@link signal} and {@link cancelWorkflow}. */
  readonly id: string;

  /**
   * Runs `body` once, and records its result or its {@link MethodError}. Before its last wait, a workflow can change state, emit and
   * send only here. Also read state, the time and random numbers here. The result cannot contain instances of your own classes.
   */
  step<T>(name: string, body: () => T extends PromiseLike<unknown> ? never : T): T;

  /** Calls a method or workflow of any object, exactly once: `await flow.call<Stock>("reserve", "Stock", "apple").take(3)`. */
  call<T>(name: string, className: string, id: string): Steps<T>;

  /** Runs a static method of this class as a {@link task}. */
  task<A extends unknown[], R>(name: string, method: (...args: A) => R, ...args: NoInfer<A>): Step<Awaited<R>>;

  /** Waits for some milliseconds, or until a time. */
  sleep(name: string, until: number | Date): Step<void>;

  /**
   * Takes the oldest {@link signal} with this name, or fails after `timeout` milliseconds. `step` is the name of the step, by default
   * that of the signal. `T` is not checked.
   */
  signal<T = unknown>(name: string, options?: { timeout?: number; step?: string }): Step<T>;

  /** Waits for the step that ends first. The others are given up: a task is cancelled, no signal is taken, and a call goes on. */
  race<S extends Step<unknown>[]>(...steps: S): Promise<{ step: string; value: Awaited<S[number]> }>;
}

/**
 * Sends a signal to all workflows of this object, or to the one with the id `workflow`. Each keeps it until it waits for it. The value
 * cannot contain instances of your own classes.
 */
export function signal(name: string, value?: unknown, options?: { workflow?: string }): void;

/** Cancels a workflow of this object: the steps that it waits for fail with `cancelled`, and it can compensate. */
export function cancelWorkflow(id: string): void;

/** Cancels all workflows of this object. */
export function cancelWorkflows(): void;

/**
 * Sets a timer, a message to this object: `timer<Order>("expiry", { delay: 60_000 }).expire()`. It replaces the timer with
 * the same key, if that is not due yet.
 */
export function timer<T>(key: string, due: Due): Later<T>;

/** Cancels a timer of this object. Returns whether there was one that was not due yet. */
export function cancelTimer(key: string): boolean;

/**
 * Sets the time after which a field is deleted, in milliseconds; undefined if it is to remain. The field of a property has its
 * name, and that of the entry `apple` of a {@link FieldMap} `stock` is `stock/apple`.
 *
 * The property then has its initial value again. The time stays if the field is written, or deleted and created again.
 */
export function expire(field: string, delay: number | undefined): void;

/** Publishes an event with this method's changes. A `Uint8Array` is sent as it is, any other value as JSON. */
export function emit(topic: string, value: unknown): void;

/** The WebSockets of this object. Messages are sent when the method has committed: a string as text, bytes as a binary message. */
export const socket: {
  send(connection: string, data: string | Uint8Array): void;
  /** Sends to all connections. */
  broadcast(data: string | Uint8Array): void;
  /** Closes a connection with the code 1008. */
  close(connection: string, reason?: string): void;
};

/**
 * Returns a value or secret of the class's configuration; undefined if there is none with this name. Call it in a method, not at
 * the top of a module. A unit test gets the environment variable with this name.
 */
export function config(name: string): string | undefined;

/** The current call. */
export const context: {
  /** The class and the id of this object; undefined in a function or task. */
  readonly self: { class: string; id: string } | undefined;
  /** In a task: the object that has started it, its key, and the number of this attempt, from 1. */
  readonly task: { owner: { class: string; id: string }; key: string; attempt: number } | undefined;
  /** The id of the call, which is the same in each retry. */
  readonly invocationId: string;
  /** The authenticated caller, such as `key:shop`. */
  readonly caller: string | undefined;
  /** The class that made this call, if a class did. */
  readonly callingClass: string | undefined;
  /** The remaining time, in milliseconds. */
  readonly deadline: number;
  /** The request headers that the gateway passes on, with names in lower case. */
  readonly headers: ReadonlyMap<string, string>;
};
