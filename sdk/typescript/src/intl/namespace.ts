import { missing } from "../runtime/missing.js";

globalThis.Intl = {};
for (const name of ["DisplayNames", "DurationFormat", "supportedValuesOf"]) Intl[name] = missing(`Intl.${name}`);

// packages create one while they load, also if the class never needs it
Intl.Segmenter = class {
  segment = missing("Intl.Segmenter");
};
