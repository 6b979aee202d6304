/** The `Date` of the engine, before `runtime/date.ts` puts its slower parser in front of it. */
export const NativeDate: DateConstructor = globalThis.Date;
