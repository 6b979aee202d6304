// `Intl.Collator` and `localeCompare` of ECMA-402. The host compares the texts.
import { compare } from "oprc:primitives/collation@0.1.0";

import { phase } from "../host.js";
import { compareInBuild, requestMissingRanks } from "./build_order.js";

type Args = [locales?: Intl.LocalesArgument, options?: Intl.CollatorOptions];
type Resolved = Intl.ResolvedCollatorOptions;

/** A tag of BCP 47: language, script, region, variants and extensions. */
const TAG =
  /^([a-z]{2,3})(-[a-z]{4})?(-[a-z]{2}|-\d{3})?((?:-[a-z\d]{5,8}|-\d[a-z\d]{3})*(?:-[a-wyz\d](?:-[a-z\d]{2,8})+)*(?:-x(?:-[a-z\d]{1,8})+)?)$/;
/** The keywords of UTS #35 for each sensitivity. */
const STRENGTHS: Record<string, string> = {
  base: "ks-level1",
  accent: "ks-level2",
  case: "kc-ks-level1",
  variant: "ks-level3",
};
/** The languages for which CLDR has other defaults. */
const UPPER_FIRST = /^(da|mt)\b/;
const IGNORES_PUNCTUATION = /^th\b/;
/** Collators that `localeCompare` keeps. */
const COLLATORS_MAX = 8;

/** Checks the tags, and returns them in their usual case. */
function tagsOf(locales: Intl.LocalesArgument = []): string[] {
  return [locales].flat().map((locale) => {
    const match = TAG.exec(String(locale).toLowerCase());
    if (!match) throw new RangeError(`the locale "${locale}" is not a tag such as en-US`);
    const [, language, script = "", region = "", rest] = match;
    const titled = script.slice(0, 2).toUpperCase() + script.slice(2);
    return language + titled + region.toUpperCase() + rest;
  });
}

/** The value of a keyword in the extension `u` of a tag, if it matches `values`. */
function keywordOf(tag: string, key: string, values: RegExp): string | undefined {
  const match = new RegExp(`-u(?:-\\w{2,})*?-${key}\\b(?:-(\\w{3,}))?`).exec(tag.split("-x-")[0]);
  const value = match ? (match[1] ?? "true") : undefined;
  return value !== undefined && values.test(value) ? value : undefined;
}

function resolve(...[locales, options = {}]: Args): Resolved {
  const [locale = "en-US"] = tagsOf(locales);
  const choose = (name: keyof Intl.CollatorOptions, values: RegExp, key?: string) => {
    if (options[name] === undefined) return key && keywordOf(locale, key, values);
    const value = String(options[name]);
    if (values.test(value)) return value;
    throw new RangeError(`"${value}" is not a value for the option ${name} of Intl.Collator`);
  };
  const usualCaseFirst = UPPER_FIRST.test(locale) ? "upper" : "false";
  return {
    locale,
    usage: choose("usage", /^(sort|search)$/) ?? "sort",
    sensitivity: choose("sensitivity", /^(base|accent|case|variant)$/) ?? "variant",
    ignorePunctuation: Boolean(options.ignorePunctuation ?? IGNORES_PUNCTUATION.test(locale)),
    collation: choose("collation", /^[a-z\d]{3,8}$/i, "co") ?? "default",
    numeric: Boolean(options.numeric ?? keywordOf(locale, "kn", /^true$/)),
    caseFirst: choose("caseFirst", /^(upper|lower|false)$/, "kf") ?? usualCaseFirst,
  };
}

/** The tag for the host, which holds all options. */
function hostTagOf(options: Resolved): string {
  const [locale] = options.locale.split(/-\w-/);
  // The host has no orders for searching. That of German takes "ä" for "ae", like its phone books.
  const searchOrder = /^de\b/.test(locale) ? "phonebk" : "default";
  const collation = options.usage === "search" ? searchOrder : options.collation;
  const keywords = [
    ...(collation === "default" ? [] : [`co-${collation}`]),
    options.ignorePunctuation ? "ka-shifted" : "ka-noignore",
    `kf-${options.caseFirst}`,
    `kn-${options.numeric}`,
    STRENGTHS[options.sensitivity],
  ];
  return `${locale}-u-${keywords.join("-")}`;
}

class Collator {
  #options: Resolved;
  #tag: string;

  constructor(...args: Args) {
    this.#options = resolve(...args);
    this.#tag = hostTagOf(this.#options);
  }

  /** A language without rules of its own has the root order of CLDR. */
  static supportedLocalesOf(locales?: Intl.LocalesArgument): string[] {
    return [...new Set(tagsOf(locales))];
  }

  compare = (first: unknown, second: unknown): number => {
    const left = `${first}`.toWellFormed();
    const right = `${second}`.toWellFormed();
    if (left === right) return 0;
    if (phase.isBuild) return compareInBuild(this.#options, left, right);
    return compare(this.#tag, left, right);
  };

  resolvedOptions(): Resolved {
    return { ...this.#options };
  }
}

const usual = new Collator();
/** A sort passes equal arguments to each `localeCompare`, so their collators are kept. */
const recent: { locales: string; options: Intl.CollatorOptions; collator: Collator }[] = [];

const areEqual = (a: Intl.CollatorOptions, b: Intl.CollatorOptions) =>
  a.usage === b.usage &&
  a.sensitivity === b.sensitivity &&
  a.ignorePunctuation === b.ignorePunctuation &&
  a.collation === b.collation &&
  a.numeric === b.numeric &&
  a.caseFirst === b.caseFirst;

function collatorFor(requested: Intl.LocalesArgument, options: Intl.CollatorOptions): Collator {
  const locales = String(requested);
  for (const entry of recent) {
    if (entry.locales === locales && areEqual(entry.options, options)) return entry.collator;
  }

  const collator = new Collator(requested, options);
  recent.unshift({ locales, options: { ...options }, collator });
  recent.splice(COLLATORS_MAX);
  return collator;
}

Object.assign(Intl, {
  Collator: new Proxy(Collator, { apply: (_class, _this, args: Args) => new Collator(...args) }),
});
Object.assign(globalThis, { oprcRequestRanks$: requestMissingRanks });
String.prototype.localeCompare = function (this: string, other: string, ...args: Args) {
  return (args.length === 0 ? usual : collatorFor(args[0], args[1] ?? {})).compare(this, other);
};
