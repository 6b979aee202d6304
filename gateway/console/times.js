// @ts-check
// Formats and parses times. The console shows and reads every time in UTC, and labels it so. The
// gateway, the command line and stored JSON use UTC too, and a link with a filter then selects the
// same objects for every user.

/** The label of the console's time zone. */
export const ZONE = "UTC";

const SECOND_MS = 1000;
const MINUTE_MS = 60 * SECOND_MS;
const DAY_MS = 24 * 60 * MINUTE_MS;

/** A date, optionally with a time of day and a zone. */
const TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d)?(\.\d+)?)? ?(?:Z|UTC|([+-]\d\d:\d\d))?$/i;

/**
 * The date and the time of day, such as `["2026-03-01", "18:30:00"]`.
 * @param {number} ms
 */
const parts = (ms) => new Date(ms).toISOString().split(/[T.]/);

/**
 * Such as `2026-03-01 18:30:00 UTC`. `parsePeriod` reads this form.
 * @param {number} ms Milliseconds since the Unix epoch.
 */
export const timeText = (ms) => `${parts(ms)[0]} ${clockText(ms)}`;

/**
 * Such as `18:30:00 UTC`.
 * @param {number} ms Milliseconds since the Unix epoch.
 */
export const clockText = (ms) => `${parts(ms)[1]} ${ZONE}`;

/**
 * Such as `18:30 UTC`.
 * @param {number} ms Milliseconds since the Unix epoch.
 */
export const minuteText = (ms) => `${parts(ms)[1].slice(0, 5)} ${ZONE}`;

/**
 * The instants from `start` up to, but without, `end`, in milliseconds since the Unix epoch.
 * @typedef {{ start: number, end: number }} Period
 */

/**
 * Parses a time as the period that its last unit spans: `2026-03-01` is that whole day,
 * `2026-03-01 18:30` that minute, and `2026-03-01T18:30:00.250Z` that millisecond. A time without
 * an offset is in UTC. Returns null for any other text, and for a day that does not exist.
 * @param {string} text
 * @returns {Period | null}
 */
export function parsePeriod(text) {
  const [, day, minute, second, fraction, offset = "Z"] = TIME.exec(text.trim()) ?? [];
  const start = Date.parse(`${day}T${minute ?? "00:00"}${second ?? ""}${fraction ?? ""}${offset}`);
  // `Date.parse` reads February 30 as a day in March.
  if (Number.isNaN(start) || parts(Date.parse(day))[0] !== day) return null;

  const digits = Math.min(3, fraction ? fraction.length - 1 : 0);
  const length = second ? SECOND_MS / 10 ** digits : minute ? MINUTE_MS : DAY_MS;
  return { start, end: start + length };
}
