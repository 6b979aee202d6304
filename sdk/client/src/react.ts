/**
 * Hooks for React. On a server they connect to nothing, and render the state before the first
 * result.
 *
 * @module oprc-client/react
 */

import { useCallback, useEffect, useMemo, useRef, useSyncExternalStore } from "react";

import {
  methodTarget,
  objectTarget,
  onDeployment,
  onPendingCalls,
  onStatus,
  pendingCalls,
  status,
} from "./client.js";
import { connect, type Connection, type ConnectionHandlers } from "./connection.js";
import { keyOf } from "./core.js";
import { CallError } from "./errors.js";
import { subscribeList, type ListData, type ListResult } from "./list.js";
import { subscribe, subscriptionKey } from "./live.js";
import type { PendingCall } from "./pending.js";
import type { Status } from "./status.js";
import type { Method } from "./types.js";

/** In place of a method or object, it lets a hook do nothing. */
export type Skip = null | undefined | false | "";

/** The newest result of a method, or why there is none. */
export type Live<T> =
  | { data: undefined; error: undefined; isLoading: boolean }
  | { data: T; error: undefined; isLoading: false }
  | { data: undefined; error: CallError; isLoading: false };

/** The loaded items of a list. */
export interface LiveList<T> extends ListData<T> {
  /** The first page or a further one is on its way. */
  isLoading: boolean;
  error?: CallError;
  loadMore(): void;
}

export interface ConnectionState extends Pick<Connection, "send"> {
  isOpen: boolean;
  error?: CallError;
}

const LOADING: Live<never> = { data: undefined, error: undefined, isLoading: true };
const SKIPPED: Live<never> = { ...LOADING, isLoading: false };
const NO_CALLS: readonly PendingCall[] = [];

/**
 * The state that `start` reports while the component is mounted. For other `keys` it begins again,
 * in the same render, so that the state of one object never shows as that of another.
 */
function useSource<S>(
  initial: S,
  start: (set: (state: S) => void) => (() => void) | undefined,
  keys: unknown[],
): S {
  const store = useMemo(() => {
    let state = initial;
    const listen = (onChange: () => void) => {
      const stop = start((next) => {
        state = next;
        onChange();
      });
      return () => {
        stop?.();
        state = initial;
      };
    };
    return { listen, current: () => state, initial: () => initial };
  }, keys);
  return useSyncExternalStore(store.listen, store.current, store.initial);
}

/**
 * Watches a read-only method: `useLive(app.Board(id).search, text)`. The method and the arguments
 * are compared by value. The data stays while the client is offline, and goes with each error.
 */
export function useLive<A extends unknown[], R>(
  method: Method<A, R> | Skip,
  ...args: NoInfer<A>
): Live<R> {
  const target = method ? methodTarget(method) : undefined;
  const start = (set: (state: Live<R>) => void) => {
    if (!method) return undefined;
    return subscribe(method, args, {
      onData: (data) => set({ data, error: undefined, isLoading: false }),
      onError(error) {
        set(error.code === "user-changed" ? LOADING : { data: undefined, error, isLoading: false });
      },
    });
  };
  const keys = [target?.core, target && subscriptionKey(target, args)];
  return useSource<Live<R>>(method ? LOADING : SKIPPED, start, keys);
}

/**
 * Watches the first items of a list, and loads more: `useLiveList(app.Chat(id).latest, 50)`. The
 * method gets the other arguments, and then the number of items to return.
 */
export function useLiveList<A extends unknown[], T>(
  method: Method<[...A, number], ListResult<T>> | Skip,
  pageSize: number,
  ...args: NoInfer<A>
): LiveList<T> {
  const target = method ? methodTarget(method) : undefined;
  const empty: LiveList<T> = { items: [], hasMore: false, isLoading: !!method, loadMore() {} };
  const start = (set: (state: LiveList<T>) => void) => {
    if (!method) return undefined;
    let shown = empty;
    const loadMore = () => list.loadMore() && set({ ...shown, isLoading: true });
    const list = subscribeList<A, T>(method, args, pageSize, {
      onData: (data) => set((shown = { ...data, isLoading: false, loadMore })),
      onError: (error) =>
        set(error.code === "user-changed" ? empty : { ...empty, isLoading: false, error }),
    });
    return list.stop;
  };
  return useSource(empty, start, [target?.core, target && subscriptionKey(target, args), pageSize]);
}

/** Whether a class was deployed anew while the component was mounted, so that a reload is due. */
export function useIsOutdated(client: object): boolean {
  return useSource<boolean>(false, (set) => onDeployment(client, () => set(true)), [client]);
}

/** Stays connected to an object while the component is mounted, so that it knows who is there. */
export function useConnection(
  object: object | Skip,
  handlers: ConnectionHandlers = {},
): ConnectionState {
  const target = object ? objectTarget(object) : undefined;
  const keys = [target?.core, target && keyOf(target.address)];
  const newest = useRef(handlers);
  useEffect(() => {
    newest.current = handlers;
  });

  // One for each object, so that a `send` of an earlier render cannot reach the next object.
  const sender = useMemo(() => new Sender(), keys);
  const { send } = sender;

  const start = (set: (state: ConnectionState) => void) => {
    if (!object) return undefined;
    sender.connection = connect(object, {
      onMessage: (message) => newest.current.onMessage?.(message),
      onOpen(id) {
        set({ send, isOpen: true });
        newest.current.onOpen?.(id);
      },
      onClose() {
        set({ send, isOpen: false });
        newest.current.onClose?.();
      },
      onError(error) {
        set({ send, isOpen: false, error: error.code === "user-changed" ? undefined : error });
        newest.current.onError?.(error);
      },
    });
    return sender.connection.close;
  };
  return useSource<ConnectionState>({ send, isOpen: false }, start, keys);
}

class Sender {
  connection?: Connection;

  readonly send: Connection["send"] = (message) => {
    if (this.connection) return this.connection.send(message);
    throw new CallError("closed", "there is no connection yet", { hint: "wait for isOpen" });
  };
}

/** The state of a client's connection. */
export function useStatus(client: object): Status {
  const listen = useCallback((onChange: () => void) => onStatus(client, onChange), [client]);
  return useSyncExternalStore(
    listen,
    () => status(client),
    () => "idle",
  );
}

/** The writing calls of a client that have not ended, oldest first. */
export function usePendingCalls(client: object): readonly PendingCall[] {
  const listen = useCallback((onChange: () => void) => onPendingCalls(client, onChange), [client]);
  return useSyncExternalStore(
    listen,
    () => pendingCalls(client),
    () => NO_CALLS,
  );
}
