// The counter of sync.ts with async methods, which make its component an async one.
export class Counter {
  count = 0;

  async increment(by: number): Promise<number> {
    this.count += by;
    return this.count;
  }

  /** @readonly */
  async value(): Promise<number> {
    return this.count;
  }
}
