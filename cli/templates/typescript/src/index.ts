import { MethodError } from "oprc-sdk";

/** A counter. The properties of each object are stored when a method returns. */
export default class MyClass {
  count = 0;

  /** Adds to the count, and returns the sum. */
  increment(by: number): number {
    if (by < 0) throw new MethodError(`${by} is negative`);
    this.count += by;
    return this.count;
  }

  /**
   * Returns the count.
   * @readonly
   */
  value(): number {
    return this.count;
  }
}
