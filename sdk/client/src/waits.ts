// Waits that an `AbortSignal` ends.

const PAUSE_MS_MIN = 200;
const PAUSE_MS_MAX = 5_000;
/** Longer timers fire at once. */
const TIMER_MS_MAX = 2 ** 31 - 1;

export type Timer = ReturnType<typeof setTimeout>;

export function startTimer(ms: number, callback: () => void): Timer {
  return setTimeout(callback, Math.min(ms, TIMER_MS_MAX));
}

/** Decides whether a timer keeps Node.js running. In a browser it is only a number. */
export function keepAlive(timer: Timer, isKept: boolean): void {
  if (typeof timer === "object") timer[isKept ? "ref" : "unref"]();
}

/** Calls `listener` if or when `signal` is aborted. Returns a function that stops listening. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (signal?.aborted) listener();
  signal?.addEventListener("abort", listener);
  return () => signal?.removeEventListener("abort", listener);
}

/** Waits for a promise, or throws the reason of the signal. */
export function until<T>(promise: Promise<T>, signal?: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const stopListening = onAbort(signal, () => reject(signal?.reason));
    promise.then(resolve, reject).finally(stopListening);
  });
}

export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  let timer: Timer;
  const elapsed = new Promise<void>((resolve) => (timer = startTimer(ms, resolve)));
  return until(elapsed, signal).finally(() => clearTimeout(timer));
}

/** Exponential back-off with jitter, so that the clients of a dead server do not return at once. */
export function backOffMs(failures: number): number {
  return Math.min(PAUSE_MS_MIN * 2 ** failures, PAUSE_MS_MAX) * (0.25 + 0.75 * Math.random());
}

/** Lets a limited number of jobs run at a time, in the order of their arrival. */
export class Semaphore {
  readonly #permits: number;
  readonly #waiting = new Set<() => void>();
  readonly #running = new Set<() => void>();

  constructor(permits: number) {
    this.#permits = permits;
  }

  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  async run<T>(signal: AbortSignal, job: () => Promise<T>): Promise<T> {
    let start!: () => void;
    const turn = new Promise<void>((resolve) => (start = resolve));
    this.#waiting.add(start);
    this.#admit();
    try {
      await until(turn, signal);
      return await job();
    } finally {
      this.#waiting.delete(start);
      this.#running.delete(start);
      this.#admit();
    }
  }

  #admit(): void {
    const [start] = this.#waiting;
    if (!start || this.#running.size >= this.#permits) return;
    this.#waiting.delete(start);
    this.#running.add(start);
    start();
  }
}
