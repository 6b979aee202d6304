// The types of a client, derived from those of the classes.

/** A workflow that was started. */
export interface Workflow<T> {
  /** The id of its asynchronous call. */
  readonly id: string;
  /**
   * Waits for its end, without a time limit. Throws a `CallError` if it has failed; its finished
   * steps stand. With the code `paused` it has not ended: wait again after an operator has retried
   * it.
   */
  result(): Promise<T>;
  /** Cancels it. It runs on while it compensates, and decides its result itself. */
  cancel(): Promise<void>;
}

/** A method or function of a client, such as `app.Board(id).view`. */
export type Method<A extends unknown[], R> = (...args: A) => Promise<R>;

type AnyFunction = (...args: never) => unknown;
type Scalar = string | number | bigint | boolean | null | undefined | void | Date | Uint8Array;

type WithoutMethods<T> = unknown extends T
  ? T
  : T extends Scalar
    ? T
    : T extends ReadonlyMap<infer K, infer V>
      ? Map<WithoutMethods<K>, WithoutMethods<V>>
      : T extends ReadonlySet<infer Item>
        ? Set<WithoutMethods<Item>>
        : T extends readonly (infer Item)[]
          ? Item[] extends T
            ? WithoutMethods<Item>[]
            : { [K in keyof T]: WithoutMethods<T[K]> }
          : { [K in keyof T as T[K] extends AnyFunction ? never : K]: WithoutMethods<T[K]> };

/** A value as it travels: the instances of the server's classes have no methods in a client. */
export type Data<T> = [WithoutMethods<T>] extends [T] ? T : WithoutMethods<T>;

/** Enough of the SDK's `Flow` to recognise a workflow. */
type Flow = { continueAsNew: AnyFunction };

type Arguments<A extends unknown[]> = { [K in keyof A]: Data<A[K]> };

/** The condition with `unknown` is for a first parameter of the type `any`. */
type Remote<F> = F extends (...args: infer A) => infer R
  ? (unknown extends A[0] ? [] : A) extends [Flow, ...infer Rest]
    ? (...args: Arguments<Rest>) => Promise<Workflow<Data<Awaited<R>>>>
    : (...args: Arguments<A>) => Promise<Data<Awaited<R>>>
  : never;

/** The methods of `T` as a client calls them, without the hooks that only the server calls. */
export type Methods<T, Hook = "authorize"> = {
  readonly [K in keyof T as T[K] extends AnyFunction ? Exclude<K, Hook> : never]: Remote<T[K]>;
};

type Constructor<T = unknown> = abstract new (...args: never) => T;

/** A class: call it with an id for the methods of that object. Its members are its functions. */
export type ClassClient<C> =
  C extends Constructor<infer T>
    ? ((id: string) => Methods<T>) & Methods<C, "fetch" | "upgradeState">
    : C extends { methods: infer Generated }
      ? ((id: string) => Generated) & (C extends { functions: infer Own } ? Own : Generated)
      : never;

/**
 * A client of the classes in `T`: the type of the module that exports them, or the `Classes` that
 * `oprc class client` writes.
 */
export type Client<T> = {
  readonly [
    K in keyof T as T[K] extends Constructor | { methods: object } ? Exclude<K, "default"> : never
  ]: ClassClient<T[K]>;
};
