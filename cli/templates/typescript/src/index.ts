import type * as world from "local:guest/guest";
import { type Exports, MethodError } from "oprc-sdk";

const COUNT_MAX = 2 ** 32 - 1;

/** A counter. The properties of each object are stored when a method returns. */
export default class MyClass implements Methods {
  count = 0;

  increment(by: number): number {
    if (this.count + by > COUNT_MAX) throw new MethodError(`${this.count} + ${by} is too large`);
    this.count += by;
    return this.count;
  }

  value(): number {
    return this.count;
  }
}

/** The methods that wit/world.wit declares. Each one can be `async`. */
type Methods = Exports<typeof world>;
