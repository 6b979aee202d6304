// An OpenID Connect provider that believes any name. Everything after that form is the real
// protocol: the code flow with PKCE, signed access tokens, and refresh tokens.
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { text } from "node:stream/consumers";

import { Provider } from "oidc-provider";

const HOUR_SECONDS = 60 * 60;
const DAY_SECONDS = 24 * HOUR_SECONDS;
const API = "urn:example:board";
const FORM = readFileSync(new URL("sign_in.html", import.meta.url), "utf8");

/** Returns the HTTP handler of a provider whose only client is the page at the origins `sites`. */
export function provider(issuer, sites) {
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const oidc = new Provider(issuer, {
    clients: [
      {
        client_id: "board-page",
        token_endpoint_auth_method: "none",
        grant_types: ["authorization_code", "refresh_token"],
        redirect_uris: sites,
      },
    ],
    clientBasedCORS: (_context, origin) => sites.includes(origin),
    jwks: { keys: [privateKey.export({ format: "jwk" })] },
    cookies: { keys: [randomUUID()] },
    findAccount: (_context, sub) => ({ accountId: sub, claims: () => ({ sub }) }),
    issueRefreshToken: () => true,
    // So each tab of a browser can have its own user.
    expiresWithSession: () => false,
    features: {
      devInteractions: { enabled: false },
      resourceIndicators: {
        defaultResource: () => API,
        useGrantedResource: () => true,
        getResourceServerInfo: () => ({ audience: "board", scope: "", accessTokenFormat: "jwt" }),
      },
    },
    ttl: {
      AccessToken: HOUR_SECONDS,
      IdToken: HOUR_SECONDS,
      RefreshToken: DAY_SECONDS,
      Grant: DAY_SECONDS,
      Interaction: DAY_SECONDS,
      Session: DAY_SECONDS,
    },
  });

  oidc.use(async (context, next) => {
    if (!context.path.startsWith("/interaction/")) await next();
    else if (context.method === "GET") context.body = FORM;
    else context.redirect(await signIn(oidc, context));
  });
  return oidc.callback();
}

/** Accepts the form, and returns the URL at which the flow goes on. */
async function signIn(oidc, { req, res }) {
  const accountId = new URLSearchParams(await text(req)).get("name");
  const grant = new oidc.Grant({ accountId, clientId: "board-page" });
  grant.addOIDCScope("openid");
  const grantId = await grant.save();
  return oidc.interactionResult(req, res, { login: { accountId }, consent: { grantId } });
}
