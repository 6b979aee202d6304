// The counter of sync.ts with async methods, which make its component an async one.
import { context } from "oprc-sdk";

export class Counter {
  count = 0;

  async increment(by: number): Promise<number> {
    this.count += by;
    return this.count;
  }

  /** @readonly */
  async value(): Promise<number> {
    void context.callingClass; // so that the host does not memoize the result
    return this.count;
  }
}
