import type { Method } from "oprc-client";
import { useLive } from "oprc-client/react";
import { useState } from "react";

/**
 * Like `useLive`, but keeps the last data while the user must sign in again, so that the forms stay
 * mounted with their text.
 */
export function useLastLive<A extends unknown[], R>(method: Method<A, R>, ...args: NoInfer<A>) {
  const { data, error } = useLive(method, ...args);
  const [last, setLast] = useState(data);
  if (data !== undefined && data !== last) setLast(data);
  return { data: error?.code === "unauthenticated" ? last : data, error };
}
