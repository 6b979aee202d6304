// All that connects the page to its provider and its server.
import { type User, UserManager } from "oidc-client-ts";
import { createClient, warnBeforeLeaving } from "oprc-client";

const RENEWAL_MARGIN_SECONDS = 60;

const provider = await (await fetch("/oidc.json")).json();
export const users = new UserManager({
  ...provider,
  redirect_uri: location.origin,
  // The client asks `token` for a new token in time.
  automaticSilentRenew: false,
});

/** A change that cannot reach the server waits, and is retried under its idempotency key. */
export const app = createClient<typeof import("../src/index")>({ token, keepFailedCalls: true });
export type Board = ReturnType<typeof app.Board>;
warnBeforeLeaving(app);

/** Concurrent calls share one renewal, because a refresh token is valid only once. */
let renewal: Promise<User | null> | undefined;

/** Throws if the token cannot be renewed, which makes the client's status `unauthenticated`. */
async function token({ wasRefused }: { wasRefused: boolean }): Promise<string | undefined> {
  const user = await users.getUser();
  if (!user) return undefined;
  if (!wasRefused && user.expires_in! > RENEWAL_MARGIN_SECONDS) return user.access_token;
  renewal ??= users.signinSilent().finally(() => (renewal = undefined));
  return (await renewal)?.access_token;
}

/**
 * Uses a popup, because a redirect would unload the page with its unsaved changes. The client keeps
 * asking for a token, and sends these changes when it gets one.
 */
export async function signInAgain(): Promise<void> {
  await users.signinPopup({ prompt: "login" });
}
