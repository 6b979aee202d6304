import {
  format,
  formatWithOptions,
  inspect,
  stripVTControlCharacters,
} from "node-inspect-extracted";
import util from "util/util.js";

/** The package has a private symbol in place of this one, which other modules cannot define. */
const custom = Symbol.for("nodejs.util.promisify.custom");
const promisify = (original: () => void) => Object(original)[custom] ?? util.promisify!(original);

export default {
  ...util,
  format,
  formatWithOptions,
  inspect,
  promisify: Object.assign(promisify, { custom }),
  stripVTControlCharacters,
  TextDecoder,
  TextEncoder,
};
