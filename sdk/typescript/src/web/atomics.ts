// QuickJS has no `Atomics` without threads. Packages expect the object while they load, because it
// is a part of ECMAScript.
import { completed } from "../runtime/missing.js";

export const Atomics = completed(
  "Atomics",
  {},
  "add and compareExchange exchange load notify or store sub wait xor".split(" "),
  [],
);
