// The types with which a class declares its methods, and those that callers see.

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
  /** True if `old` and `new` are left out, because they have more than 512 KiB together. */
  omitted?: boolean;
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

/**
 * The methods of `T`, called later. It includes `T` itself, so that a class can name its own
 * private methods, which no mapped type has.
 */
export type Later<T> = {
  readonly [K in keyof T]: T[K] extends (...args: infer A) => void
    ? (...args: Passed<A>) => void
    : never;
} & T;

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

  /**
   * Gives up the step, so that the workflow can end without awaiting it. A task or child workflow
   * is cancelled, and no signal is taken. The call of a method still gets its first attempt.
   */
  abandon(): void;
}

/** The name of a call or task, with its limits. */
export interface StepOptions {
  name: string;
  /** After this many failed attempts, the step pauses until an operator retries it. */
  attempts?: number;
  /** The milliseconds for all attempts together. Then the step fails with `timeout`. */
  timeout?: number;
  /**
   * Lets a cancellation of the workflow stop the step, as it ends a sleep. A task may then have had
   * a part of its effects.
   */
  interruptible?: boolean;
}

/**
 * The first parameter of a workflow: a method that can wait for days, while its object answers
 * other calls.
 *
 * After each wait, the method runs again from its beginning, and the steps that have ended return
 * their recorded results. So each step needs a name of its own. `Promise.all` waits for several.
 * Each step must be awaited or abandoned before the workflow returns.
 *
 * The changes of a workflow are stored also if it throws a `MethodError`.
 */
export interface Flow {
  /** The id of this workflow, for {@link signal} and {@link cancelWorkflow}. */
  readonly id: string;

  /**
   * Runs `body` once, and records its result or its {@link MethodError}. Before its last wait, a
   * workflow can use its state and configuration, emit and send only here. The result is a copy,
   * and cannot contain instances of your own classes.
   */
  step<T>(name: string, body: () => T extends PromiseLike<unknown> ? never : T): T;

  /**
   * Calls a method or workflow of any object, exactly once:
   * `await flow.call<Stock>("reserve", "Stock", "apple").take(3)`.
   */
  call<T>(name: string | StepOptions, className: string, id: string): Steps<T>;

  /** Runs a static method of this class, or an {@link external} one, as a {@link task}. */
  task<A extends unknown[], R>(
    name: string | StepOptions,
    method: (...args: A) => R,
    ...args: NoInfer<A>
  ): Step<Awaited<R>>;

  /** Waits for some milliseconds, or until a time. */
  sleep(name: string, until: number | Date): Step<void>;

  /**
   * Takes the oldest {@link signal} with this name, or fails after `timeout` milliseconds. `step`
   * is the name of the step, by default that of the signal. A value that is no `T` pauses the
   * workflow.
   */
  signal<T = unknown>(name: string, options?: { timeout?: number; step?: string }): Step<T>;

  /**
   * Waits for the step that ends first. The others are set aside: they take no signal and repeat
   * no failed attempt, until they are awaited or raced again.
   */
  race<S extends Step<unknown>[]>(
    ...steps: S
  ): Promise<{ step: string; value: Awaited<S[number]> }>;

  /**
   * Runs `body`, and holds a cancellation back until its promise is settled. Sleeps and signals
   * need that, and children that follow no failure. A cancellation stops no call or task.
   */
  compensate<T>(body: () => T): T;

  /**
   * Whether this workflow takes the new path of the change with this name: false if it has passed
   * this place in older code.
   */
  patched(name: string): boolean;

  /** Stands where older code had this step. If the workflow has begun it, it is abandoned. */
  removed(name: string): void;

  /** Stands before the step `newName`, which continues the step `oldName` or gets its outcome. */
  renamed(oldName: string, newName: string): void;

  /**
   * Forgets all steps, and runs the method again with these arguments. The workflow keeps its id,
   * its caller and its waiting signals.
   */
  continueAsNew(...args: unknown[]): never;
}
