// Holds back attempts while the server rejects many, because a rejection costs it time as well.
//
// Attempts are then sent at `SURPLUS` times the rate of those that the server accepts. Rejected
// retries have a budget of a tenth of these. See "Handling Overload" in "Site Reliability
// Engineering" (Beyer et al., 2016).
import { CallError, toCallError } from "./errors.js";

const SURPLUS = 1.4;
/** The throttle ignores this many rejections, so it never delays a client with few calls. */
const ALLOWANCE = 10;
/** Error codes that say that the server had no capacity for an attempt. */
const REJECTIONS = ["overloaded", "deadline"];

export class Throttle {
  /** Numbers of attempts. All decay, and span about a second. */
  #sent = 0;
  #accepted = 0;
  #rejected = 0;
  #rejectedRetries = 0;
  #countedAtMs = 0;

  /** Makes an attempt. One that is held back fails like one that the server rejects. */
  async run<T>(isRetry: boolean, attempt: () => Promise<T>): Promise<T> {
    if (!this.#admits(isRetry)) {
      const detail = "the client has held the call back, because the server is overloaded";
      throw new CallError("overloaded", detail, { retryAfterMs: 0, isTransient: true });
    }

    let isRejected = false;
    try {
      return await attempt();
    } catch (thrown) {
      isRejected = REJECTIONS.includes(toCallError(thrown).code);
      throw thrown;
    } finally {
      this.#decay();
      if (isRejected) this.#rejected += 1;
      else this.#accepted += 1;
      if (isRejected && isRetry) this.#rejectedRetries += 1;
    }
  }

  #admits(isRetry: boolean): boolean {
    this.#decay();
    if (isRetry && this.#rejectedRetries >= 0.1 * this.#accepted + ALLOWANCE) return false;

    const wanted = SURPLUS * this.#accepted + ALLOWANCE;
    const isThrottling = this.#rejected >= ALLOWANCE;
    const isAdmitted = !isThrottling || this.#sent < wanted;
    if (isAdmitted) this.#sent += 1;
    // A burst before the throttling must leave no debt. Both sides of the comparison decay, so the
    // client would send nothing for seconds.
    if (!isThrottling) this.#sent = Math.min(this.#sent, wanted);
    return isAdmitted;
  }

  #decay(): void {
    const nowMs = performance.now();
    const factor = Math.exp((this.#countedAtMs - nowMs) / 1_000);
    this.#countedAtMs = nowMs;
    this.#sent *= factor;
    this.#accepted *= factor;
    this.#rejected *= factor;
    this.#rejectedRetries *= factor;
  }
}
