// Gives FormatJS the data that a new `Intl.DateTimeFormat` needs: the patterns with its fields,
// and the rules of its time zone. See date_data.ts.
//
// This module loads after the polyfill, and before the data of the time zones.
import { missing } from "../runtime/missing.js";
import { fieldsWhere, type DateData, type Field, type Fields } from "./date_data.js";

/** Each item of `zones` is a name, and then the transitions after `|`. */
type PackedZones = { zones: string[] };

/** The constructor that FormatJS has installed. */
interface Polyfill extends Intl.DateTimeFormatConstructor {
  __addLocaleData(locale: { locale: string; data: object }): void;
  /** Replaces `tzData`. */
  __addTZData(packed: PackedZones): void;
  tzData: Record<string, unknown>;
  /** Each member of `formats` is a getter that parses the patterns which were added for it. */
  localeData: Record<string, { formats: Record<string, object[]> }>;
}

/** The penalties of ECMA-402, section 11.5.2, for a pattern with other fields than requested. */
const REMOVAL_PENALTY = 120;
const ADDITION_PENALTY = 20;

const setOf = (...fields: Field[]) => fieldsWhere((field) => fields.includes(field));
const DATE = setOf("year", "month", "day");
const MINUTES = setOf("hour", "minute");
const SECOND = setOf("second");
const DAY_PERIOD = setOf("dayPeriod");
const ZONE = setOf("timeZoneName");
/** With only these, a format also shows the date. */
const ADDITIONS = setOf("era", "timeZoneName");

const polyfill = Intl.DateTimeFormat as Polyfill;
const { __addTZData: unpackZones } = polyfill;

/** The sets of fields among whose patterns the format that is being created can choose. */
let wanted: Fields[] = [];

/** Defines a property whose value is computed when it is first read. */
function defineLazy(object: object, name: string, compute: () => unknown): void {
  let value: unknown;
  Object.defineProperty(object, name, { enumerable: true, get: () => (value ??= compute()) });
}

/* oxlint-disable no-underscore-dangle -- the names of FormatJS */
polyfill.__addTZData = (packed) => {
  const all = polyfill.tzData;
  for (const zone of packed.zones) {
    const [name] = zone.split("|", 1);
    defineLazy(all, name, () => {
      unpackZones({ ...packed, zones: [zone] });
      const rules = polyfill.tzData[name];
      polyfill.tzData = all;
      return rules;
    });
  }
};

/** Runs during the build. */
export function addLocale({ locale, common, zoneNames, patterns }: DateData): void {
  // FormatJS takes each group for a calendar, and reads it only when it is asked for its patterns.
  const groups = Object.fromEntries(Object.keys(patterns).map((key) => [key, {}]));
  const formats = { gregory: {}, ...groups };
  polyfill.__addLocaleData({ locale, data: { ...JSON.parse(common), formats } });

  const data = polyfill.localeData[Intl.getCanonicalLocales(locale)[0]];
  const parser = data.formats;
  const parsed: typeof parser = {};
  for (const [key, group] of Object.entries(groups)) {
    defineLazy(parsed, key, () => {
      Object.assign(group, JSON.parse(patterns[key]));
      return parser[key];
    });
  }

  const sets = Object.keys(patterns).map(Number).filter(Number.isInteger);
  data.formats = {
    get gregory() {
      const chosen = new Set(wanted.flatMap((fields) => closestTo(fields, sets)));
      return [...chosen].flatMap((set) => parsed[set]);
    },
    get iso8601() {
      return parsed.iso8601 ?? this.gregory;
    },
  };
  defineLazy(data, "timeZoneName", () => JSON.parse(zoneNames));
}
/* oxlint-enable no-underscore-dangle */

function sizeOf(fields: Fields): number {
  let size = 0;
  for (let rest = fields; rest > 0; rest &= rest - 1) size++;
  return size;
}

/** Returns those of the `sets` that differ least from `fields`. */
function closestTo(fields: Fields, sets: Fields[]): Fields[] {
  if (sets.includes(fields)) return [fields];
  const penalties = sets.map(
    (set) => REMOVAL_PENALTY * sizeOf(fields & ~set) + ADDITION_PENALTY * sizeOf(set & ~fields),
  );
  const least = Math.min(...penalties);
  return sets.filter((_, index) => penalties[index] === least);
}

/** The sets of fields among whose patterns FormatJS searches for these options. */
function wantedBy(options: Intl.DateTimeFormatOptions): Fields[] {
  // A style has its own pattern. Others serve for another hour cycle, and for ranges.
  if (options.timeStyle === "short") return [DATE, MINUTES];
  if (options.timeStyle === "medium") return [DATE, MINUTES | SECOND];
  if (options.timeStyle !== undefined) return [DATE, MINUTES | SECOND | ZONE];
  if (options.dateStyle !== undefined) return [];

  let fields = fieldsWhere((field) => options[field] !== undefined);
  if (options.fractionalSecondDigits !== undefined) fields |= SECOND;
  if ((fields & ~ADDITIONS) === 0) fields |= DATE;
  // FormatJS can append a time zone, and a clock with 24 hours has no periods of the day.
  return [fields, fields & ~ZONE, fields & ~DAY_PERIOD];
}

/** To be called before a format with these options is created. */
export function selectPatterns(options?: Intl.DateTimeFormatOptions): void {
  wanted = wantedBy(options ?? {});
}

/** Runs during the build, if the data lacks the patterns for ranges of dates. */
export function removeRanges(): void {
  const { prototype } = polyfill;
  prototype.formatRange = missing("formatRange under a computed name");
  prototype.formatRangeToParts = missing("formatRangeToParts under a computed name");
}
