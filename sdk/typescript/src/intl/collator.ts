// `Intl.Collator` and `localeCompare` for the Latin script, in the root order of CLDR (UTS 10).
// Other text throws.
import { notAvailable } from "../runtime/missing.js";

type Options = Required<Omit<Intl.CollatorOptions, "localeMatcher" | "collation">> & {
  locale: string;
  collation: string;
};
type Args = [locales?: Intl.LocalesArgument, options?: Intl.CollatorOptions];

/** The languages whose order is the root order. */
const LANGUAGES = /^(de|en|fr(?!-CA)|ga|id|it|ms|nl|pt|sw)(-[a-z]{2})?$/i;
/**
 * Characters and accents in ascending order. The private character is the secondary weight inside
 * of a ligature.
 */
const LETTERS =
  "\t\n\v\f\r _-–—,;:!¡?¿.·'\"«»()[]{}§¶@*/\\&#%•`^°©®+±÷×<=>|~¢$£¥€0123456789abcdefghijklmnopqrstuvwxyzþ";
const ACCENTS =
  "\u0301\u0300\u0306\u0302\u030c\u030a\u0308\u030b\u0303\u0307\u0338\u0327\u0328\u0304\u0335\u0309\u031b\u0323\u0326\ue000";
const EXPANSIONS: Record<string, string> = {
  ß: "s\ue000s",
  æ: "a\ue000e",
  œ: "o\ue000e",
  ø: "o\u0338",
  ł: "l\u0335",
  đ: "d\u0335",
};
/** The levels that each sensitivity compares: letters, accents, case. */
const LEVELS = { base: [0], accent: [0, 1], case: [0, 2], variant: [0, 1, 2] };
const KEYS_MAX = 10_000;

/** Returns a string for each level. They compare as the text does. */
function keysOf(text: string, { numeric, caseFirst }: Options): string[] {
  let [letters, accents, cases] = ["", "", ""];
  // a number begins with its length
  const spelled = numeric
    ? text.replace(/0*(\d+)/g, (_, digits) => String(digits.length).padStart(9, "0") + digits)
    : text;
  for (const character of spelled.normalize("NFD")) {
    const lower = character.toLowerCase();
    for (const part of EXPANSIONS[lower] ?? lower) {
      const [letter, accent] = [LETTERS.indexOf(part), ACCENTS.indexOf(part)];
      if (letter < 0 && accent < 0) {
        throw notAvailable(`sorting of the character ${JSON.stringify(character)} by locale`);
      }
      accents += String.fromCharCode(accent + 1);
      if (letter < 0) continue;
      letters += String.fromCharCode(letter);
      cases += Number((lower !== character) !== (caseFirst === "upper"));
    }
  }
  return [letters, accents, cases];
}

export class Collator {
  #options: Options;
  #keys = new Map<string, string[]>();

  constructor(
    locales?: Intl.LocalesArgument,
    {
      sensitivity = "variant",
      numeric = false,
      caseFirst = "false",
      usage = "sort",
      ...others
    }: Intl.CollatorOptions = {},
  ) {
    const locale = String([locales].flat()[0] ?? "en-US");
    if (!LANGUAGES.test(locale)) throw notAvailable(`sorting for the locale ${locale}`);
    if (usage !== "sort" || others.ignorePunctuation || others.collation) {
      throw notAvailable("`usage`, `ignorePunctuation` or `collation`");
    }
    if (!LEVELS[sensitivity]) throw new RangeError(`invalid sensitivity ${sensitivity}`);
    this.#options = {
      locale,
      usage,
      sensitivity,
      ignorePunctuation: false,
      collation: "default",
      numeric,
      caseFirst,
    };
  }

  compare = (first: string, second: string): number => {
    if (first === second) return 0;
    const a = this.#keysOf(String(first));
    const b = this.#keysOf(String(second));
    for (const level of LEVELS[this.#options.sensitivity]) {
      if (a[level] !== b[level]) return a[level] < b[level] ? -1 : 1;
    }
    return 0;
  };

  resolvedOptions() {
    return { ...this.#options };
  }

  #keysOf(text: string): string[] {
    if (this.#keys.size > KEYS_MAX) this.#keys.clear();
    return this.#keys.get(text) ?? this.#keys.set(text, keysOf(text, this.#options)).get(text)!;
  }
}

const collators = new Map<string | false, Collator>();

Object.assign(Intl, {
  Collator: new Proxy(Collator, { apply: (_class, _this, args: Args) => new Collator(...args) }),
});
String.prototype.localeCompare = function (this: string, other: string, ...args: Args) {
  const key = args.length > 0 && JSON.stringify(args);
  return (collators.get(key) ?? collators.set(key, new Collator(...args)).get(key)!).compare(
    this,
    other,
  );
};
