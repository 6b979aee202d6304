// The class of tests/bench/cryptography.
import { repeat } from "./work.js";

export default class Primitives {
  async run(name: string, count: number): Promise<string> {
    return repeat(name, count);
  }
}
