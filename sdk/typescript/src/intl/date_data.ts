// The data of a locale for `Intl.DateTimeFormat`, in the form that a component has.
//
// A locale of FormatJS has more than 3,000 patterns, which need about 5 MiB when they are parsed.
// One format needs only those with its own fields. So the build sorts them into groups by their
// fields, and large data stays text until a format needs it.

export interface DateData {
  locale: string;
  /** JSON with the names of months, the styles, and all else that each format needs. */
  common: string;
  /** JSON. */
  zoneNames: string;
  /**
   * Groups of patterns by their skeletons, each as JSON. The key is the `Fields` of a group of the
   * Gregorian calendar, or the name of another calendar.
   */
  patterns: Record<string, string>;
}

/** A set of the options of `SYMBOLS`, with one bit for each. */
export type Fields = number;

/** The letters for each option in a skeleton; see the table of date fields in UTS #35. */
const SYMBOLS = {
  weekday: /[Eec]/,
  era: /G/,
  year: /[yYuUr]/,
  month: /[ML]/,
  day: /d/,
  dayPeriod: /B/,
  hour: /[hHkK]/,
  minute: /m/,
  second: /s/,
  timeZoneName: /[zZOvVxX]/,
};
export type Field = keyof typeof SYMBOLS;
const FIELDS = Object.keys(SYMBOLS) as Field[];

/** Returns the set of the fields that pass a test. */
export const fieldsWhere = (test: (field: Field) => boolean): Fields =>
  FIELDS.reduce((set, field, index) => (test(field) ? set | (1 << index) : set), 0);

export function fieldsOfSkeleton(skeleton: string): Fields {
  const symbols = skeleton.replace(/'[^']*'/g, "");
  return fieldsWhere((field) => SYMBOLS[field].test(symbols));
}
