// Reads a date as Node.js does in UTC, which is the time zone of a component.
//
// ECMAScript defines one format, and leaves all others to the engine. This module knows those that
// programs and people write. Node.js also finds a date in text such as "Room 12", which is invalid
// here.

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
/** The range of a `Date`, before and after 1970. */
const TIME_MS_MAX = 8.64e15;
/** The calendar repeats after 400 years. */
const CYCLE = { years: 400, ms: 146_097 * DAY_MS };

/** The format of ECMA-262, section 21.4.1.32, with any number of digits in the fraction. */
const ISO =
  /^(\d{4}|(?!-0{6})[+-]\d{6})(?:-(\d\d)(?:-(\d\d))?)?(?:T(\d\d):(\d\d)(?::(\d\d)(?:\.(\d+))?)?(?:Z|([+-])([01]\d|2[0-3]):?([0-5]\d))?)?$/i;

// The parts of the other formats, in lower case and with single spaces.
const WEEKDAY = /^(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*\.? /;
const COMMENT = /\([^()]*\) ?$/;
const TIME = /(?:^| )(\d\d?):(\d\d?)(?::(\d\d?)(?:\.(\d{1,9}))?)?(?: ([ap]m)\b)?(?=$|[ +-]|z\b)/;
/** What follows the time: the rest of the day, a zone, an offset, and the year of Unix's `date`. */
const TAIL =
  /^((?: [a-z\d/]+(?= |$)){0,3}?)(?: (gmt|utc?|[cemp][sd]t)| ?z)?(?: ?([+-])(\d\d?)(?::?([0-5]\d))?)?( \d{4}|)$/;
/** Go prints the name of the zone after the offset. Then the name counts. */
const OFFSET_BEFORE_ZONE = / [+-]\d{4}(?= (gmt|utc|[cemp][sd]t)$)/;
/** Node.js rejects this, as in the "12:00:00,123" of log files. */
const COMMA_AFTER_TIME = /:\d+[,(]/;
const ZONE_AT_END = / (gmt|utc?|[cemp][sd]t)$| ?z$|$/;
const DAY = /^(\d{1,6}|[a-z]+)(?:[ ./-]|\. )(\d{1,6}|[a-z]+)(?:(?:[ ./-]|\. )(\d{1,6}))?$/;

const MONTHS = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
/** The zones of RFC 2822 other than UTC, in hours. */
const ZONES: Record<string, number> = {
  edt: -4,
  est: -5,
  cdt: -5,
  cst: -6,
  mdt: -6,
  mst: -7,
  pdt: -7,
  pst: -8,
};

const isDay = (day: number) => day >= 1 && day <= 31;

/** The start of a day. A day beyond the end of its month is one of the next month. */
function dayMs(year: number, month: number, day: number): number {
  if (month < 1 || month > 12 || !isDay(day)) return NaN;
  // `Date.UTC` would add 1900 to a year below 100
  return year < 100
    ? Date.UTC(year + 5 * CYCLE.years, month - 1, day) - 5 * CYCLE.ms
    : Date.UTC(year, month - 1, day);
}

/** The time since midnight. The latest is 24:00. */
function timeMs(hour: number, minute = "0", second = "0", fraction = ""): number {
  const seconds = (hour * 60 + Number(minute)) * 60 + Number(second);
  const ms = seconds * 1000 + Number(fraction.slice(0, 3).padEnd(3, "0"));
  return Number(minute) > 59 || Number(second) > 59 || ms > DAY_MS ? NaN : ms;
}

const offsetMs = (sign = "+", hours = "0", minutes = "0") =>
  (sign === "-" ? -MINUTE_MS : MINUTE_MS) * (Number(hours) * 60 + Number(minutes));

const zoneMs = (name: string) => (ZONES[name] ?? 0) * 60 * MINUTE_MS;

function parseIso(match: RegExpExecArray): number {
  const [, year, month = 1, day = 1, hour = 0, minute, second, fraction, ...offset] = match;
  if (hour === "24" && Number(fraction) > 0) return NaN;
  const start = dayMs(Number(year), Number(month), Number(day));
  return start + timeMs(Number(hour), minute, second, fraction) - offsetMs(...offset);
}

/** Reads a day such as "2026/3/4", "3/4/26", "4-mar-2026" or "march 2026". */
function parseDay(text: string): number {
  const parts = DAY.exec(text)?.slice(1).filter(Boolean) ?? [];
  const names = parts.filter((part) => /[a-z]/.test(part));
  if (parts.length === 0 || names.length > 1) return NaN;

  // A missing number is 1, and the year comes first only if it cannot be a day.
  const numbers = [...parts.filter((part) => part !== names[0]).map(Number), 1];
  const isYearFirst = !isDay(numbers[0]);
  if (names[0]) numbers.splice(isYearFirst ? 1 : 0, 0, MONTHS.indexOf(names[0].slice(0, 3)) + 1);
  const [year, month, day] = isYearFirst ? numbers : [numbers[2], ...numbers];

  const century = year < 50 ? 2000 : 1900;
  return dayMs(year < 100 ? century + year : year, month, day);
}

/** Reads a day with an optional time and zone, such as "Wed, 4 Mar 2026 1:30 PM -0500". */
function parseInformal(input: string): number {
  if (COMMA_AFTER_TIME.test(input)) return NaN;
  const spaced = input.toLowerCase().replace(/[ \t\r\n\u00a0\u202f,]+/g, " ");
  const text = spaced.replace(COMMENT, "").replace(/^ | $/g, "").replace(WEEKDAY, "");

  const time = TIME.exec(text);
  if (!time) {
    const [suffix, name] = ZONE_AT_END.exec(text)!;
    return parseDay(text.slice(0, text.length - suffix.length)) - zoneMs(name);
  }

  const [clock, hours, minute, second, fraction, half] = time;
  if (half && Number(hours) > 12) return NaN;
  const hour = half ? (Number(hours) % 12) + (half === "pm" ? 12 : 0) : Number(hours);

  const tail = text.slice(time.index + clock.length).replace(OFFSET_BEFORE_ZONE, "");
  const [, before, name, sign, zoneHours, zoneMinutes, after] = TAIL.exec(tail) ?? [];
  if (before === undefined) return NaN;

  const start = parseDay(`${text.slice(0, time.index)}${before}${after}`.replace(/^ /, ""));
  const offset = sign ? offsetMs(sign, zoneHours, zoneMinutes) : zoneMs(name);
  return start + timeMs(hour, minute, second, fraction) - offset;
}

/** Returns the milliseconds since 1970, or `NaN`. */
export function parseDate(text: string): number {
  const iso = ISO.exec(text);
  const time = iso ? parseIso(iso) : parseInformal(text);
  return Math.abs(time) <= TIME_MS_MAX ? time : NaN;
}
