/**
 * Runs a page in Vite's own server, with hot reload, against the classes of `oprc dev`.
 *
 * @module oprc-client/vite
 */

import { request, type IncomingMessage, type ServerResponse } from "node:http";
import { pipeline } from "node:stream";

export interface SiteOptions {
  /** The class whose `[class.http]` has the page as its assets. */
  site: string;
  /** The URL of `oprc dev`; by default `OPRC_SERVER`, or else `http://127.0.0.1:8080`. */
  server?: string;
}

/** Vite changes `url` to the page that it would answer with. */
type ViteRequest = IncomingMessage & { originalUrl?: string };
type Middleware = (incoming: ViteRequest, response: ServerResponse, next: () => void) => void;
type Proxy = { target: string; ws: true; bypass(incoming: IncomingMessage): false | undefined };

/** A plugin of Vite. It has no effect on `vite build`. */
export interface SitePlugin {
  name: string;
  config(): { server: { proxy: Record<string, Proxy> } };
  configureServer(vite: { middlewares: { use(middleware: Middleware): unknown } }): () => void;
}

const INDEX = "/index.html";

/** The host name of a request, and its port with the colon. */
const hostOf = ({ headers }: IncomingMessage) =>
  /^(.*?)(:\d+)?$/.exec(headers.host ?? "")!.slice(1);

const pathOf = (url = "") => url.split("?")[0]!;

/** The rule by which a site answers with its `fallback`. */
const isNavigation = ({ headers }: IncomingMessage) =>
  headers["sec-fetch-mode"] === "navigate" || Boolean(headers.accept?.includes("text/html"));

/** Whether Vite has a page for exactly this path. For any other, it would answer with the index. */
function hasOwnPage({ url, originalUrl }: ViteRequest): boolean {
  const page = pathOf(url);
  return page === INDEX ? ["/", INDEX].includes(pathOf(originalUrl)) : page.endsWith(".html");
}

/** Passes what Vite has no file for to the site. Vite's index takes the place of its fallback. */
function forwardTo(server: string): Middleware {
  return (incoming, response, next) => {
    if (hasOwnPage(incoming)) return next();

    // The site would answer a navigation with the page of the last build.
    const headers = { ...incoming.headers };
    if (isNavigation(incoming)) Object.assign(headers, { accept: "*/*", "sec-fetch-mode": "cors" });

    const options = { method: incoming.method, path: incoming.originalUrl, headers };
    const outgoing = request(server, options, (answer) => {
      if (answer.statusCode === 404 && isNavigation(incoming) && pathOf(incoming.url) === INDEX) {
        answer.resume();
        return next();
      }
      response.writeHead(answer.statusCode!, answer.headers).flushHeaders();
      // A failure ends both connections, which is how the browser learns of it.
      pipeline(answer, response, () => {});
    });
    outgoing.on("error", ({ message }) => {
      if (response.headersSent) return response.destroy();
      return response.writeHead(502).end(`cannot reach ${server}: ${message}; start \`oprc dev\``);
    });
    incoming.pipe(outgoing);
  };
}

/**
 * Makes Vite's server a part of the site of a class. The page reaches the HTTP handler and the
 * methods as it does in production, and Vite serves its files.
 *
 * The server knows a site by its host name, and admits only pages of that name. So the plugin sends
 * the browser from `localhost:5173` to `CLASS.localhost:5173`, and passes `Host` on unchanged.
 */
export function oprc({ site, server }: SiteOptions): SitePlugin {
  const target = server ?? (process.env.OPRC_SERVER || "http://127.0.0.1:8080");
  const siteName = `${site.toLowerCase()}.localhost`;
  // Under any other name, a request would reach the whole API, with the rights of an operator.
  const isForSite = (incoming: IncomingMessage) => hostOf(incoming)[0] === siteName;

  const redirect: Middleware = (incoming, response, next) => {
    if (isForSite(incoming)) return next();
    const [, port = ""] = hostOf(incoming);
    response.writeHead(307, { location: `//${siteName}${port}${incoming.url}` }).end();
  };
  const bypass = (incoming: IncomingMessage) => (isForSite(incoming) ? undefined : false);

  return {
    name: "oprc",
    config: () => ({ server: { proxy: { "/api/v1/ws": { target, ws: true, bypass } } } }),
    configureServer({ middlewares }) {
      middlewares.use(redirect);
      // Vite calls this after it has added its own middleware.
      return () => void middlewares.use(forwardTo(target));
    },
  };
}
