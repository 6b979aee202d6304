// Leaves the patterns for ranges of dates out of the locales that load later. They need more than half of a locale's memory.
import { missing } from "../runtime/missing.js";

const { __addLocaleData: add, prototype } = Intl.DateTimeFormat;

Intl.DateTimeFormat.__addLocaleData = (locale) => {
  for (const calendar of [locale.data, ...Object.values(locale.data.calendarData ?? {})]) {
    calendar.intervalFormats = { intervalFormatFallback: calendar.intervalFormats.intervalFormatFallback };
    delete calendar.intervalFormatTemplates;
  }
  add(locale);
};
prototype.formatRange = prototype.formatRangeToParts = missing("formatRange under a computed name");
