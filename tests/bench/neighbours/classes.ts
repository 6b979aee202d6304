// The classes of `run.mjs`.
import { context, find, message } from "oprc-sdk";

/** Gets the light calls. */
export class Light {
  count = 0;

  write(): number {
    return ++this.count;
  }

  /** @readonly */
  read(): number {
    void context.callingClass; // so that the host does not memoize the result
    return this.count;
  }
}

/** Does the work of each neighbour. */
export class Product {
  name = "";
  price = 0;

  authorize(): boolean {
    return true;
  }

  rename(name: string): void {
    this.name = name;
  }

  /**
   * Computes for several milliseconds.
   * @public @readonly
   */
  render(): number {
    void context.callingClass; // so that the host does not memoize the result
    let hash = 0;
    for (let round = 0; round < 150_000; round++) hash = (hash * 31 + round) % 1_000_003;
    return hash;
  }

  /** @public visitors @readonly */
  static below(price: number): string[] {
    const where = { price: { lt: price } };
    const page = find(Product, { where, order: { price: "asc" }, fields: ["name"], limit: 20 });
    return page.items.map(({ fields }) => fields.name);
  }

  /** Sends two more messages, so the backlog never drains. */
  spread(): void {
    const number = Number(context.self!.id);
    for (const next of [2 * number, 2 * number + 1]) {
      message<Product>("Product", String(next % 1_000_003)).spread();
    }
  }
}
