// Leaves the patterns for ranges of dates out of the locales that load later. They need more than
// half of a locale's memory.
import { missing } from "../runtime/missing.js";

interface CalendarData {
  intervalFormats: { intervalFormatFallback: string };
  intervalFormatTemplates?: unknown;
  calendarData?: Record<string, CalendarData>;
}

/** The constructor that FormatJS has installed. */
interface Polyfill extends Intl.DateTimeFormatConstructor {
  __addLocaleData(locale: { data: CalendarData }): void;
}

const polyfill = Intl.DateTimeFormat as Polyfill;
const { __addLocaleData: add, prototype } = polyfill;

polyfill.__addLocaleData = (locale) => {
  for (const calendar of [locale.data, ...Object.values(locale.data.calendarData ?? {})]) {
    calendar.intervalFormats = {
      intervalFormatFallback: calendar.intervalFormats.intervalFormatFallback,
    };
    delete calendar.intervalFormatTemplates;
  }
  add(locale);
};
prototype.formatRange = prototype.formatRangeToParts = missing("formatRange under a computed name");
