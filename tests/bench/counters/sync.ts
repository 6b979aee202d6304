// The counter of guest-examples/counter, for tests/bench/compare.
export class Counter {
  count = 0;

  increment(by: number): number {
    this.count += by;
    return this.count;
  }

  /** @readonly */
  value(): number {
    return this.count;
  }
}
