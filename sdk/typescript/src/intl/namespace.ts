import type { Members } from "../json.js";
import { missing } from "../runtime/missing.js";

const intl: Members = {};
Object.assign(globalThis, { Intl: intl });
for (const name of ["DisplayNames", "DurationFormat", "supportedValuesOf"]) {
  intl[name] = missing(`Intl.${name}`);
}

// packages create one while they load, also if the class never needs it
intl.Segmenter = class {
  segment = missing("Intl.Segmenter");
};
