// Holds back attempts while the server rejects many, because a rejection costs it time as well.
//
// Attempts are sent at `SURPLUS` times the rate of those that the server accepts. Rejected retries
// have a budget of a tenth of these. See "Handling Overload" in "Site Reliability Engineering"
// (Beyer et al., 2016).
import { CallError, toCallError } from "./errors.js";

const SURPLUS = 1.5;
/** So many rejections have no effect, so that a client with few calls is never held back. */
const ALLOWANCE = 10;
/** Error codes that say that the server had no capacity for an attempt. */
const REJECTIONS = ["overloaded", "deadline"];

export class Throttle {
  /** Attempts that have ended or were held back. All counts decay, and span about a second. */
  #attempts = 0;
  #accepted = 0;
  #rejectedRetries = 0;
  #countedAtMs = 0;

  /** Makes an attempt. One that is held back fails like one that the server rejects. */
  async run<T>(isRetry: boolean, attempt: () => Promise<T>): Promise<T> {
    if (!this.#admits(isRetry)) {
      const detail = "the client has held the call back, because the server is overloaded";
      throw new CallError("overloaded", detail, { retryAfterMs: 0 });
    }

    let isRejected = false;
    try {
      return await attempt();
    } catch (thrown) {
      isRejected = REJECTIONS.includes(toCallError(thrown).code);
      throw thrown;
    } finally {
      this.#decay();
      this.#attempts += 1;
      if (!isRejected) this.#accepted += 1;
      else if (isRetry) this.#rejectedRetries += 1;
    }
  }

  #admits(isRetry: boolean): boolean {
    this.#decay();
    if (isRetry && this.#rejectedRetries >= 0.1 * this.#accepted + ALLOWANCE) return false;

    const isAdmitted = Math.random() * this.#attempts < SURPLUS * this.#accepted + ALLOWANCE;
    if (!isAdmitted) this.#attempts += 1;
    return isAdmitted;
  }

  #decay(): void {
    const nowMs = performance.now();
    const factor = Math.exp((this.#countedAtMs - nowMs) / 1_000);
    this.#countedAtMs = nowMs;
    this.#attempts *= factor;
    this.#accepted *= factor;
    this.#rejectedRetries *= factor;
  }
}
