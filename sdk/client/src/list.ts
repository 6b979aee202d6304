// A live list that loads more. All its items are the result of one run, whose limit grows. So none
// is doubled or skipped while others insert, delete or reorder them, and only changes are sent.
import type { CallError } from "./errors.js";
import { report } from "./follow.js";
import { subscribe } from "./live.js";
import type { Method } from "./types.js";

/** What the method of a list returns: an array within the limit, or a page of `find`. */
export type ListResult<T> = readonly T[] | { items: readonly T[]; next?: unknown };

export interface ListData<T> {
  items: readonly T[];
  /** A page says that. An array may have more if it has reached the limit. */
  hasMore: boolean;
  /** Why the last `loadMore` has failed. The items stay live. */
  loadError?: CallError;
}

export interface ListObserver<T> {
  onData(list: ListData<T>): void;
  onError?(error: CallError): void;
}

export interface ListSubscription {
  /** Adds a page. Returns false instead while one is loading, or at the end of the list. */
  loadMore(): boolean;
  stop(): void;
}

/** Watches a read-only method whose last parameter is the number of items to return. */
export function subscribeList<A extends unknown[], T>(
  method: Method<[...A, number], ListResult<T>>,
  args: NoInfer<A>,
  pageSize: number,
  observer: ListObserver<T>,
): ListSubscription {
  if (!Number.isInteger(pageSize) || pageSize < 1) {
    throw new RangeError(`the size of a page must be a whole number from 1, but is ${pageSize}`);
  }
  /** It stays live until the longer one has its first result. */
  let shown: { limit: number; stop(): void; data?: ListData<T> };
  let loading: typeof shown | undefined;

  const open = (limit: number) => {
    const own: typeof shown = {
      limit,
      stop: subscribe(method, [...args, limit], {
        onData(data) {
          if (own === loading) {
            shown.stop();
            [shown, loading] = [own, undefined];
          }
          own.data =
            "items" in data
              ? { items: data.items, hasMore: (data.next ?? undefined) !== undefined }
              : { items: data, hasMore: data.length >= limit };
          observer.onData(own.data);
        },
        onError(error) {
          if (own === loading) {
            own.stop();
            loading = undefined;
            if (shown.data) observer.onData({ ...shown.data, loadError: error });
            return;
          }
          own.data = undefined;
          report(observer, error);
        },
      }),
    };
    return own;
  };

  shown = open(pageSize);
  return {
    loadMore() {
      if (loading || !shown.data?.hasMore) return false;
      loading = open(shown.limit + pageSize);
      return true;
    },
    stop() {
      shown.data = undefined;
      shown.stop();
      loading?.stop();
    },
  };
}
