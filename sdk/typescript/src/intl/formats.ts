// Adapts the formats of FormatJS: a locale without data is an error instead of English, and equal
// formats are created once.

/** The constructors of `Intl` that need data for each locale. */
export type Service =
  "PluralRules" | "NumberFormat" | "DateTimeFormat" | "RelativeTimeFormat" | "ListFormat";

type FormatArgs = [locales?: Intl.LocalesArgument, options?: { calendar?: string }];
/** Provides the data that the next format needs, which has these options. */
type LoadData = (options?: object) => void;
type FormatClass = new (locale: string, options?: object) => object;

/** The options that select parts of a date or of a time, and those that apply if none does. */
interface PartKind {
  parts: (keyof Intl.DateTimeFormatOptions)[];
  defaults: Intl.DateTimeFormatOptions;
}

/** Returns the locale that a format uses: the first one of those requested. */
function choose(requested: Intl.LocalesArgument, locales: string[]): string {
  const tag = String([requested].flat()[0] ?? "en-US");
  const [name, extensions = ""] = tag.toLowerCase().split("-u-");
  if (!locales.some((locale) => locale.toLowerCase() === name)) {
    throw new RangeError(
      `the locale ${tag} is not in the component: add "oprc": { "locales": ["${tag}"] } to package.json`,
    );
  }
  requireGregorian(/\bca-(\w+)/.exec(extensions)?.[1]);
  return tag;
}

function requireGregorian(calendar = "gregory") {
  if (calendar !== "gregory" && calendar !== "iso8601") {
    throw new RangeError(`the calendar ${calendar} is not available in oprc`);
  }
}

function restrict(service: Service, locales: string[], loadData?: LoadData): void {
  const formats = new Map<string, object>();
  const construct = (
    Format: FormatClass,
    [requested, options]: FormatArgs,
    Subclass: FormatClass,
  ): object => {
    const locale = choose(requested, locales);
    if (service === "DateTimeFormat") requireGregorian(options?.calendar ?? usualCalendar(locale));
    const isPlain = options === undefined || Object.getPrototypeOf(options) === Object.prototype;
    const create = (Class: FormatClass): object => {
      loadData?.(options);
      return Reflect.construct(Format, [locale, options], Class);
    };
    if (Subclass !== restricted || !isPlain) return create(Subclass);
    const key = JSON.stringify([locale, options]);
    if (!formats.has(key)) formats.set(key, create(Format));
    return formats.get(key)!;
  };
  const restricted: FormatClass = new Proxy<FormatClass>(Intl[service], {
    construct,
    apply: (Format, _, args: FormatArgs) => construct(Format, args, restricted),
  });
  Object.assign(Intl, { [service]: restricted });
}

/**
 * The regions of CLDR's `calendarPreferenceData` that prefer another calendar than the Gregorian
 * one.
 */
function usualCalendar(locale: string): string | undefined {
  if (locale.includes("-ca-")) return undefined;
  if (/^th$|-TH\b/i.test(locale)) return "buddhist";
  return /^(fa|ps)$|-(AF|IR)\b/i.test(locale) ? "persian" : undefined;
}

const DATE: PartKind = {
  parts: ["weekday", "year", "month", "day", "dateStyle"],
  defaults: { year: "numeric", month: "numeric", day: "numeric" },
};
const TIME: PartKind = {
  parts: ["dayPeriod", "hour", "minute", "second", "fractionalSecondDigits", "timeStyle"],
  defaults: { hour: "numeric", minute: "numeric", second: "numeric" },
};

/**
 * A method such as `toLocaleDateString`, which shows these kinds of parts unless the options select
 * some (ECMA-402, section 20.4).
 */
const dateMethod = (...kinds: PartKind[]) =>
  function (this: Date, locales?: Intl.LocalesArgument, options: Intl.DateTimeFormatOptions = {}) {
    if (Number.isNaN(this.getTime())) return "Invalid Date";
    const selects = kinds.some(({ parts }) => parts.some((part) => options[part] !== undefined));
    const defaults = selects ? [] : kinds.map((kind) => kind.defaults);
    return new Intl.DateTimeFormat(locales, Object.assign({}, options, ...defaults)).format(this);
  };

/** Like `prepare`, for `DateTimeFormat`. */
export function prepareDates(locales: string[], loadData: LoadData): void {
  restrict("DateTimeFormat", locales, loadData);
  // CLDR has a narrow space before "PM". Browsers and Node.js give an ordinary one, and programs
  // rely on that.
  const { get } = Object.getOwnPropertyDescriptor(Intl.DateTimeFormat.prototype, "format")!;
  Object.defineProperty(Intl.DateTimeFormat.prototype, "format", {
    get() {
      const format = get!.call(this);
      return (date?: Date | number) => format(date).replaceAll("\u202f", " ");
    },
  });
  Object.assign(Date.prototype, {
    toLocaleString: dateMethod(DATE, TIME),
    toLocaleDateString: dateMethod(DATE),
    toLocaleTimeString: dateMethod(TIME),
  });
  // FormatJS keeps what it prepares for a locale, which each call would otherwise do again.
  for (const locale of locales) new Date(0).toLocaleString(locale, { calendar: "gregory" });
}

/** Runs during the build, after these constructors and the data of these locales have loaded. */
export function prepare(services: Service[], locales: string[]): void {
  for (const service of services) restrict(service, locales);
  if (services.includes("NumberFormat")) {
    Number.prototype.toLocaleString = BigInt.prototype.toLocaleString = function (
      this: number | bigint,
      requested?: Intl.LocalesArgument,
      options?: object,
    ) {
      return new Intl.NumberFormat(requested, options).format(this.valueOf());
    };
    // the methods of QuickJS do not pass their arguments on
    Array.prototype.toLocaleString = Object.getPrototypeOf(Uint8Array.prototype).toLocaleString =
      function (...args: [Intl.LocalesArgument?, object?]) {
        return Array.from(this, (item?: number) => item?.toLocaleString(...args)).join(",");
      };
    for (const locale of locales) (1.5).toLocaleString(locale);
  }
}
