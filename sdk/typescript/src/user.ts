import type { Identity } from "./imports.js";

/**
 * The claims of a user's token: RFC 7519, section 4.1, and OpenID Connect Core 1.0, section 5.1.
 * The provider decides which ones it includes. An API key has none.
 *
 * Declare your own with `declare module "oprc-sdk" { interface Claims { roles?: string[] } }`.
 */
export interface Claims {
  sub?: string;
  iss?: string;
  aud?: string | string[];
  /** When the token expires, in seconds since the Unix epoch. */
  exp?: number;
  /** When it was issued, likewise. */
  iat?: number;
  /** The names of its scopes, with spaces between them. */
  scope?: string;
  name?: string;
  given_name?: string;
  family_name?: string;
  nickname?: string;
  preferred_username?: string;
  picture?: string;
  /** Many providers let a user enter any address. Grant rights by it only with `email_verified`. */
  email?: string;
  email_verified?: boolean;
  phone_number?: string;
  phone_number_verified?: boolean;
  locale?: string;
  zoneinfo?: string;
  [name: string]: unknown;
}

/** An authenticated client. */
export interface User {
  /** The subject of its JWT, or `key:NAME` for an API key. */
  readonly id: string;
  readonly claims: Claims;
}

/** The names of the methods of `T`, without private ones and `authorize`. */
export type MethodName<T> = keyof {
  [
    K in Exclude<keyof T & string, "authorize"> as T[K] extends (...args: never) => void ? K : never
  ]: K;
};

/**
 * The question that the method `authorize` of a class answers: may this user call this method of
 * this object? Only `true` admits. It can read like a `@readonly` method, and cannot be `async`.
 *
 * With the class as `T`, a misspelt method name is a type error. `Other` adds the name of a private
 * `on_message` method, which types cannot see.
 */
export interface Access<T = unknown, Other extends string = never> {
  readonly user: User;
  /** The name in the source, or `$connect` for opening and keeping a connection. */
  readonly method: (unknown extends T ? string : MethodName<T>) | Other | "$connect";
}

/** The same question, in a class that has a method with `@public visitors`. */
export interface VisitorAccess<T = unknown, Other extends string = never> {
  /** Undefined for a visitor, who has no token and reaches only the methods with that mark. */
  readonly user: User | undefined;
  readonly method: Access<T, Other>["method"];
}

/** @internal */
export const userOf = ({ id, claims }: Identity): User => ({ id, claims: JSON.parse(claims) });
