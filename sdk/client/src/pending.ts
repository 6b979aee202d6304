// The writing calls of a client that have not ended, as a page shows them.
//
//   running  the call succeeds, has a final error, or is discarded      -> (removed)
//            a transient error ends its time, with `keepFailedCalls`    -> failed
//   failed   `retry()`, a new call to its object, or a lost or regained
//            connection                                                 -> running
//            the call is discarded or aborted, or its session ends      -> (removed)
//
// While the client is offline or its token is refused, a failed call also tries again after each
// backoff, and keeps its error meanwhile. An entry lives exactly as long as the promise of its call
// is pending, so a program that never reads this list collects nothing in it.
import { notify, type CallError } from "./errors.js";
import type { Address } from "./protocol.js";
import { startTimer, until } from "./waits.js";

/** A writing call that has not ended. It is a snapshot: a change gives a new one. */
export interface PendingCall {
  /** Identifies the call within its client, for example as a `key` in React. */
  readonly id: number;
  readonly className: string;
  /** Absent for a function. */
  readonly objectId?: string;
  readonly method: string;
  readonly args: readonly unknown[];
  /** Why the call has failed so far. Only the calls of `keepFailedCalls` stay with an error. */
  readonly error?: CallError;
  /**
   * Sends the call again if it has failed, together with the other failed calls of its object and
   * in their order. A call that may have run keeps its idempotency key, so it takes effect once.
   */
  retry(): void;
  /** Gives the call up, so that it throws `aborted`. An attempt that was sent may take effect. */
  discard(): void;
}

type Listener = (calls: readonly PendingCall[]) => void;

/** The state of one call in the list. Only `PendingCalls` changes it. */
export interface Entry {
  shown: PendingCall;
  /** Ends the wait of a failed call. */
  wake?: () => void;
}

export class PendingCalls {
  readonly listeners: Set<Listener> = new Set();
  readonly #entries = new Set<Entry>();
  /** The entries with an error. A new call searches only these, however many calls are running. */
  readonly #failed = new Set<Entry>();
  #lastId = 0;
  #list?: readonly PendingCall[];
  #isNotifying = false;

  /** The calls, oldest first. The array keeps its identity until the next change. */
  list(): readonly PendingCall[] {
    return (this.#list ??= [...this.#entries].map(({ shown }) => shown));
  }

  add(address: Address, method: string, args: unknown[], discard: () => void): Entry {
    const { class: className, object: objectId } = address;
    const retry = () => {
      if (!this.#failed.has(entry)) return;
      if (objectId === undefined) this.#retry(entry);
      else this.retryObject(address);
    };
    const shown = { id: ++this.#lastId, className, objectId, method, args, retry, discard };
    const entry: Entry = { shown };
    this.#entries.add(entry);
    this.#changed();
    return entry;
  }

  remove(entry: Entry): void {
    this.#failed.delete(entry);
    if (this.#entries.delete(entry)) this.#changed();
  }

  /** Shows the error of a call, and waits until the call is retried or `backOffMs` has passed. */
  async fail(
    entry: Entry,
    error: CallError,
    backOffMs: number | undefined,
    signal: AbortSignal,
  ): Promise<void> {
    this.#failed.add(entry);
    this.#show(entry, error);
    const retried = new Promise<void>((resolve) => (entry.wake = resolve));
    const timer = backOffMs === undefined ? undefined : startTimer(backOffMs, entry.wake!);
    await until(retried, signal).finally(() => clearTimeout(timer));
  }

  /** Retries the failed calls of an object. Functions have no order, so none is retried. */
  retryObject(address: Address): void {
    if (address.object === undefined) return;
    for (const entry of this.#failed) {
      const { className, objectId } = entry.shown;
      if (className === address.class && objectId === address.object) this.#retry(entry);
    }
  }

  retryAll(): void {
    for (const entry of this.#failed) this.#retry(entry);
  }

  #retry(entry: Entry): void {
    this.#failed.delete(entry);
    this.#show(entry, undefined);
    entry.wake?.();
  }

  #show(entry: Entry, error: CallError | undefined): void {
    entry.shown = { ...entry.shown, error };
    this.#changed();
  }

  /** Notifies once for a burst of changes, and later, because a listener can use the client. */
  #changed(): void {
    this.#list = undefined;
    if (this.#isNotifying || this.listeners.size === 0) return;
    this.#isNotifying = true;
    queueMicrotask(() => {
      this.#isNotifying = false;
      for (const listener of this.listeners) notify(listener, this.list());
    });
  }
}
