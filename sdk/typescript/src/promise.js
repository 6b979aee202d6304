// Promises whose jobs the SDK runs itself. An export of a component returns before QuickJS runs the jobs of its own promises.
// So the build turns `async` functions into generators, and this class replaces `Promise` in a component.

const NativePromise = Promise;
const jobs = [];
/** The reasons of rejected promises that have no handler yet. */
const unhandled = new Map();

/** Runs `job` after the jobs before it, like `queueMicrotask`. */
export function queueJob(job) {
  // for `await` at the top of a module, which runs during the build
  if (jobs.push(job) === 1) NativePromise.resolve().then(runJobs);
}

function runJobs() {
  while (jobs.length > 0) jobs.shift()();
}

/**
 * Runs all jobs, and returns the value of `result`, which may be a promise. Throws if it is rejected or remains pending, and if
 * another promise is rejected without a handler.
 */
export function settle(result) {
  let outcome = { value: result };
  if (typeof result?.then === "function") {
    outcome = undefined;
    result.then(
      (value) => (outcome = { value }),
      (reason) => (outcome = { reason }),
    );
  }
  runJobs();
  const reasons = [...unhandled.values()];
  unhandled.clear();
  if (outcome && "reason" in outcome) throw outcome.reason;
  if (reasons.length > 0) throw reasons[0];
  if (!outcome) throw new Error("the method waits for a promise that is never resolved");
  return outcome.value;
}

export class QueuedPromise {
  /** `{ isFulfilled, value }`; undefined while the promise is pending. */
  #outcome;
  #reactions = [];

  constructor(executor) {
    this.#follow(executor);
  }

  static resolve(value) {
    return value instanceof this ? value : new this((resolve) => resolve(value));
  }

  then(onFulfilled, onRejected) {
    unhandled.delete(this);
    return new QueuedPromise((resolve, reject) => {
      const react = () => {
        const { isFulfilled, value } = this.#outcome;
        const handler = isFulfilled ? onFulfilled : onRejected;
        if (typeof handler !== "function") return (isFulfilled ? resolve : reject)(value);
        try {
          resolve(handler(value));
        } catch (error) {
          reject(error);
        }
      };
      if (this.#outcome) queueJob(react);
      else this.#reactions.push(react);
    });
  }

  /** Calls `executor` with the functions that resolve and reject this promise. Only the first call of either counts. */
  #follow(executor) {
    let isCalled = false;
    const once = (action) => (value) => {
      if (isCalled) return;
      isCalled = true;
      action(value);
    };
    const reject = once((reason) => this.#finish(false, reason));
    try {
      executor(once((value) => this.#resolve(value)), reject);
    } catch (error) {
      reject(error);
    }
  }

  #resolve(value) {
    let then;
    try {
      if (value === this) throw new TypeError("a promise cannot be resolved with itself");
      then = Object(value) === value ? value.then : undefined;
    } catch (error) {
      return this.#finish(false, error);
    }
    if (typeof then === "function") queueJob(() => this.#follow(then.bind(value)));
    else this.#finish(true, value);
  }

  #finish(isFulfilled, value) {
    this.#outcome = { isFulfilled, value };
    if (!isFulfilled && this.#reactions.length === 0) unhandled.set(this, value);
    for (const react of this.#reactions.splice(0)) queueJob(react);
  }
}

// ECMAScript defines these for any class that has the members above
for (const name of ["all", "allSettled", "any", "race", "reject", "try", "withResolvers"]) {
  QueuedPromise[name] = NativePromise[name];
}
QueuedPromise.prototype.catch = NativePromise.prototype.catch;
QueuedPromise.prototype.finally = NativePromise.prototype.finally;
Object.defineProperty(QueuedPromise, Symbol.species, { value: QueuedPromise });
