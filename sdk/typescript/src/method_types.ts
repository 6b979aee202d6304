// The types with which a class declares its methods, and those that callers see.

/**
 * The methods that a class needs for the functions of a hand-written world:
 * `implements Exports<typeof world>`. Each one can be `async`.
 */
export type Exports<W> = {
  [K in keyof W]: W[K] extends (...args: infer A) => infer R
    ? (...args: A) => R | Promise<R>
    : W[K];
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

/** Whether a method with the parameters `A` is a workflow. The second condition is for `any`. */
export type IsWorkflow<A> = A extends [infer First extends Flow, ...unknown[]]
  ? unknown extends First
    ? false
    : true
  : false;

/** The arguments that a caller passes for the parameters `A`: all but the flow. */
export type Passed<A extends unknown[]> =
  IsWorkflow<A> extends true ? (A extends [unknown, ...infer Rest] ? Rest : never) : A;

/** The methods of `T`, called on another object. A method cannot wait for a workflow. */
export type Remote<T> = {
  [K in keyof T as T[K] extends (...args: never) => unknown ? K : never]: T[K] extends (
    ...args: infer A
  ) => infer R
    ? IsWorkflow<A> extends true
      ? never
      : (...args: A) => Awaited<R>
    : never;
};

/** The methods of `T`, called later. */
export type Later<T> = {
  [K in keyof T as T[K] extends (...args: never) => unknown ? K : never]: T[K] extends (
    ...args: infer A
  ) => unknown
    ? (...args: Passed<A>) => void
    : never;
};

/** The methods of `T`, called as a step of a workflow. */
export type Steps<T> = {
  [K in keyof T as T[K] extends (...args: never) => unknown ? K : never]: T[K] extends (
    ...args: infer A
  ) => infer R
    ? (...args: Passed<A>) => Step<Awaited<R>>
    : never;
};

/** A step that a workflow can wait for. It is rejected with a {@link StepError}. */
export interface Step<T> extends Promise<T> {
  /** Its name. */
  readonly step: string;
}

/**
 * The first parameter of a workflow: a method that can wait for days, while its object answers
 * other calls.
 *
 * After each wait, the method runs again from its beginning, and the steps that have ended return
 * their recorded results. So each step needs a name of its own. `Promise.all` waits for several.
 * The changes of a workflow are stored also if it throws a `MethodError`.
 */
export interface Flow {
  /** The id of this workflow, for {@link signal} and {@link cancelWorkflow}. */
  readonly id: string;

  /**
   * Runs `body` once, and records its result or its {@link MethodError}. Before its last wait, a
   * workflow can change state, emit and send only here. Also read state, the time and random
   * numbers here. The result cannot contain instances of your own classes.
   */
  step<T>(name: string, body: () => T extends PromiseLike<unknown> ? never : T): T;

  /**
   * Calls a method or workflow of any object, exactly once:
   * `await flow.call<Stock>("reserve", "Stock", "apple").take(3)`.
   */
  call<T>(name: string, className: string, id: string): Steps<T>;

  /** Runs a static method of this class as a {@link task}. */
  task<A extends unknown[], R>(
    name: string,
    method: (...args: A) => R,
    ...args: NoInfer<A>
  ): Step<Awaited<R>>;

  /** Waits for some milliseconds, or until a time. */
  sleep(name: string, until: number | Date): Step<void>;

  /**
   * Takes the oldest {@link signal} with this name, or fails after `timeout` milliseconds. `step`
   * is the name of the step, by default that of the signal. `T` is not checked.
   */
  signal<T = unknown>(name: string, options?: { timeout?: number; step?: string }): Step<T>;

  /**
   * Waits for the step that ends first. The others are given up: a task is cancelled, no signal is
   * taken, and a call goes on.
   */
  race<S extends Step<unknown>[]>(
    ...steps: S
  ): Promise<{ step: string; value: Awaited<S[number]> }>;
}
