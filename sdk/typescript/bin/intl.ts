// Selects the parts of `Intl` and the locales for a bundle. They come from FormatJS, and all of
// them would not fit into a component.
//
// The packages of FormatJS pin each other, and stay with intl-locale 5.6.0. Its version 5.6.2 lists
// other time zones, which would change what the replay of a waiting workflow sees.
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";

import type { Service } from "../src/intl/formats.js";
import { dateData } from "./date_locales.js";
import { sdkModule } from "./platform.js";
import { readText } from "./project.js";

/**
 * The constructors with data for each locale, in the order in which they load, and the code that
 * needs them.
 */
const SERVICES: Record<Service, RegExp> = {
  PluralRules:
    /\b(PluralRules|NumberFormat|(Date|Relative)TimeFormat)\b|\.toLocale(Date|Time)?String(\?\.|\.call)?\(/,
  NumberFormat:
    /\b(NumberFormat|(Date|Relative)TimeFormat)\b|\.toLocale(Date|Time)?String(\?\.|\.call)?\(/,
  DateTimeFormat: /\bDateTimeFormat\b|\.toLocale(Date|Time)?String(\?\.|\.call)?\(/,
  RelativeTimeFormat: /\bRelativeTimeFormat\b/,
  ListFormat: /\bListFormat\b/,
};
/** A string such as "de-DE". One such as "id" counts only where it is passed as a locale. */
const LOCALES = [
  /["`]([a-z]{2,3}(?:-[A-Z][a-z]{3})?-(?:[A-Z]{2}|\d{3}))(?:-u-[\w-]+)?["`]/g,
  /(?:[lL]ocale\w*|Intl\.\w+)(?:\(|: | = )\[?["`]([a-z]{2,3}(?:-[A-Z][a-z]{3})?)["`]/g,
];

const CANONICAL_LOCALES = `
  import { getCanonicalLocales } from "@formatjs/intl-getcanonicallocales";
  Intl.getCanonicalLocales = getCanonicalLocales;`;

/** The results of `dateData` as code, by its arguments. */
const dateTexts = new Map<string, string>();

const packageOf = (service: string) => `@formatjs/intl-${service.toLowerCase()}`;

/**
 * The module with the data of a locale; undefined if there is none. CLDR names it without the
 * script and region that are usual.
 */
function dataModule(service: Service, tag: string): string | undefined {
  const { language, script, region } = new Intl.Locale(tag).maximize();
  const names = [
    `${language}-${script}-${region}`,
    `${language}-${region}`,
    `${language}-${script}`,
    language,
  ];
  const modules = names.map((name) => `${packageOf(service)}/locale-data/${name}.js`);
  return modules.find((module) => existsSync(fileURLToPath(import.meta.resolve(module))));
}

function localesOf(ownCode: string): string[] {
  const listed: string[] = existsSync("package.json")
    ? (JSON.parse(readText("package.json")).oprc?.locales ?? [])
    : [];
  const written = LOCALES.flatMap((pattern) =>
    [...ownCode.matchAll(pattern)].map(([, tag]) => tag),
  );
  return [...new Set(["en-US", "en", ...listed, ...written])].filter((tag) =>
    dataModule("NumberFormat", tag),
  );
}

/** The code of the module that adds the data of `DateTimeFormat`. */
function datesModule(locales: string[], hasRanges: boolean): string {
  const modules = new Set(locales.flatMap((tag) => dataModule("DateTimeFormat", tag) ?? []));
  const additions = [...modules].map((module) => {
    const key = `${module} ${hasRanges}`;
    const file = fileURLToPath(import.meta.resolve(module));
    if (!dateTexts.has(key)) dateTexts.set(key, JSON.stringify(dateData(file, hasRanges)));
    return `dates.addLocale(${dateTexts.get(key)});`;
  });
  return [
    `import * as dates from ${JSON.stringify(sdkModule("intl/dates"))};`,
    `import { prepareDates } from ${JSON.stringify(sdkModule("intl/formats"))};`,
    `import "${packageOf("DateTimeFormat")}/add-all-tz.js";`,
    ...additions,
    hasRanges ? "" : "dates.removeRanges();",
    `prepareDates(${JSON.stringify(locales)}, dates.selectPatterns);`,
  ].join("\n");
}

/**
 * Returns the code of the modules that give `code` what it uses of `Intl`. `ownCode` is the part of
 * it from the project.
 */
export function intlModules(code: string, ownCode: string): string[] {
  const services = (Object.keys(SERVICES) as Service[]).filter((service) =>
    SERVICES[service].test(code),
  );
  const sorts = /\b(localeCompare|Collator)\b/.test(code);
  if (services.length === 0 && !sorts && !/\bIntl\b/.test(code)) return [];
  const load = (...modules: string[]) =>
    modules.map((module) => `import ${JSON.stringify(module)};`).join("\n");
  const modules = [load(sdkModule("intl/namespace"))];
  if (sorts) modules.push(load(sdkModule("intl/collator")));
  if (services.length > 0 || /\bIntl\.(Locale|getCanonicalLocales)\b/.test(code)) {
    // The polyfill of the first one would be a second copy of what `Locale` imports.
    modules.push(CANONICAL_LOCALES, load(`${packageOf("Locale")}/polyfill-force.js`));
  }
  if (services.length === 0) return modules;
  const locales = localesOf(ownCode);
  const plain = services.filter((service) => service !== "DateTimeFormat");
  for (const service of plain) {
    modules.push(load(`${packageOf(service)}/polyfill-force.js`));
    modules.push(load(...locales.flatMap((tag) => dataModule(service, tag) ?? [])));
  }
  const hasDates = services.includes("DateTimeFormat");
  if (hasDates) modules.push(load(`${packageOf("DateTimeFormat")}/polyfill-force.js`));

  const [path, ...args] = [sdkModule("intl/formats"), plain, locales].map((value) =>
    JSON.stringify(value),
  );
  modules.push(`import { prepare } from ${path}; prepare(${args});`);
  return hasDates ? [...modules, datesModule(locales, code.includes("formatRange"))] : modules;
}
