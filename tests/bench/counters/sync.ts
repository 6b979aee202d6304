// The counter of guest-examples/counter, for tests/bench/compare.
import { context } from "oprc-sdk";

export class Counter {
  count = 0;

  increment(by: number): number {
    this.count += by;
    return this.count;
  }

  /** @readonly */
  value(): number {
    void context.callingClass; // so that the host does not memoize the result
    return this.count;
  }
}
