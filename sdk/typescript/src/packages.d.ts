// Declarations that packages lack.

declare module "util/util.js" {
  const util: Partial<typeof import("node:util")>;
  export default util;
}

declare module "unenv/node/internal/zlib/constants" {
  import { constants } from "node:zlib";
  export = constants;
}

// Its `exports` hide its declarations from the compiler.
declare module "event-target-shim" {
  const shim: typeof import("../node_modules/event-target-shim/index.js");
  export = shim;
}
