// The globals that each component has. `bin/platform.ts` lists those that it has only if its code
// mentions them.
import { getRandomU64 } from "wasi:random/random@0.2.12";

import { phase } from "../host.js";
import { TextDecoder, TextEncoder } from "./encoding.js";
import { console } from "./console.js";
import { fail } from "./failure.js";
import { missing, missingModule } from "./missing.js";
import { requireCallInOwnCode } from "./own_code.js";
import { randomFraction } from "./random.js";
import { nameCallee } from "./stack.js";

phase.isBuild = true;
// enough to reach the project's code from inside a package
Error.stackTraceLimit = 40;

// The built-in clock counts from the start of the build.
const clock = performance.now.bind(performance);
let origin: { monotonic: number; time: number } | undefined;
const startClock = () => (origin ??= { monotonic: clock() - 1, time: Date.now() - 1 });

Object.assign(globalThis, {
  TextDecoder,
  TextEncoder,
  console,
  global: globalThis,
  self: globalThis,
  navigator: { userAgent: "oprc" },
  // for the code that `bin/callees.ts` inserts
  oprcNameCallee$: nameCallee,
  // for the code that `bin/dynamic_imports.ts` inserts
  oprcI$: (name: unknown) => Promise.reject(missingModule(String(name))),
  reportError: (error: unknown) => fail(error),
  performance: {
    now: () => (phase.isBuild ? 0 : -startClock().monotonic + clock()),
    get timeOrigin() {
      requireCallInOwnCode("performance.timeOrigin");
      return phase.isBuild ? Date.now() : startClock().time;
    },
  },
});

// The state of the built-in generator is a part of the snapshot, so its numbers would be the same
// in each call.
Math.random = () => {
  requireCallInOwnCode("Math.random()");
  return randomFraction(getRandomU64);
};

// QuickJS ignores the locale and the options. The modules in ../intl replace these stand-ins.
for (const [type, names] of [
  [Date, ["toLocaleString", "toLocaleDateString", "toLocaleTimeString"]],
  [Number, ["toLocaleString"]],
  [BigInt, ["toLocaleString"]],
  [String, ["localeCompare"]],
] as const) {
  for (const name of names) {
    const value = missing(`${name} under a computed name`);
    Object.defineProperty(type.prototype, name, { value, writable: true, configurable: true });
  }
}
for (const name of ["toLocaleLowerCase", "toLocaleUpperCase"] as const) {
  const convert = String.prototype[name];
  String.prototype[name] = function (locales?: Intl.LocalesArgument) {
    // only these languages have rules of their own
    if (/^(az|el|hy|lt|tr)\b/i.test(String(locales))) {
      missing(`${name} for the locale ${locales}`)();
    }
    return convert.call(this);
  };
}
