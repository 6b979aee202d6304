// Converts a locale of FormatJS for `Intl.DateTimeFormat`; src/intl/date_data.ts says why.
import { readFileSync } from "node:fs";
import { runInNewContext } from "node:vm";

import { fieldsOfSkeleton, type DateData } from "../src/intl/date_data.js";

type Patterns = Record<string, string>;

interface CalendarData {
  intervalFormats: { intervalFormatFallback: string };
  intervalFormatTemplates?: unknown;
}

interface LocaleData extends CalendarData {
  formats: Record<string, Patterns>;
  timeZoneName: object;
  calendarData?: Record<string, CalendarData>;
}

/** The script passes its data to the polyfill. */
function readLocale(file: string) {
  let added: { locale: string; data: LocaleData } | undefined;
  const DateTimeFormat = { __addLocaleData: (entry: typeof added) => (added = entry) };
  runInNewContext(readFileSync(file, "utf8"), { Intl: { DateTimeFormat } });
  return added!;
}

/** The patterns for ranges of dates need about 2 MiB, so they are optional. */
export function dateData(file: string, hasRanges: boolean): DateData {
  const { locale, data } = readLocale(file);
  const { formats, timeZoneName, ...common } = data;
  for (const calendar of hasRanges ? [] : [common, ...Object.values(common.calendarData ?? {})]) {
    const { intervalFormatFallback } = calendar.intervalFormats;
    calendar.intervalFormats = { intervalFormatFallback };
    delete calendar.intervalFormatTemplates;
  }

  const { gregory, ...groups } = formats;
  for (const [skeleton, pattern] of Object.entries(gregory)) {
    (groups[fieldsOfSkeleton(skeleton)] ??= {})[skeleton] = pattern;
  }
  const texts = Object.entries(groups).map(([key, group]) => [key, JSON.stringify(group)]);
  return {
    locale,
    common: JSON.stringify(common),
    zoneNames: JSON.stringify(timeZoneName),
    patterns: Object.fromEntries(texts),
  };
}
