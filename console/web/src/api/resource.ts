import { createContext } from "preact";
import { useCallback, useContext, useEffect, useRef, useState } from "preact/hooks";
import { request, toApiError, type ApiError, type Call } from "./client";

/** Resource is the latest result of a request. After a failure, it keeps the last good data next to the error. */
export interface Resource<T> {
  data?: T;
  error?: ApiError;
  /** When the data arrived. */
  loadedMs?: number;
  reload: () => void;
  /** Set from a call of reload until its result has arrived. */
  reloading: boolean;
}

/** How often a visible page refreshes. The nodes sample their metrics at the same interval. */
export const pollMs = 5000;

/**
 * Outage is the error of the node that serves the page, while it does not respond. A frozen node leaves each request
 * waiting for its long timeout, and until then the old data would pass for current.
 */
export const Outage = createContext<ApiError | undefined>(undefined);

/** The window receives this event when the page is known to be outdated. Every resource that polls then reloads. */
export const pageOutdated = "page-outdated";

/** These errors mean that the viewer must no longer see the old data. */
const finalReasons = /_NOT_FOUND$|^PERMISSION_DENIED$/;

/**
 * useResource runs a request whenever key changes, and again intervalMs after each response, unless that is 0. A hidden
 * tab does not poll, so that a forgotten page costs the nodes nothing. The interval may depend on the response.
 */
export function useResource<T>(
  key: unknown[],
  call: Call<T>,
  intervalMs: number | ((data?: T) => number) = pollMs,
): Resource<T> {
  const id = JSON.stringify(key);
  const [state, setState] = useState<Omit<Resource<T>, "reload" | "reloading"> & { id: string; reloads?: number }>({
    id,
  });
  const [reloads, setReloads] = useState(0);
  const latestCall = useLatest(call);
  const latestInterval = useLatest(intervalMs);

  useEffect(() => {
    const abort = new AbortController();
    let timer: number | undefined;
    const poll = (): void => {
      if (!document.hidden) void load();
      else document.addEventListener("visibilitychange", poll, { once: true, signal: abort.signal });
    };
    const load = async (): Promise<void> => {
      const result = await request(latestCall.current, abort.signal).then(
        (data) => ({ data, loadedMs: Date.now(), error: undefined }),
        (cause: unknown) => ({ error: toApiError(cause) }),
      );
      if (abort.signal.aborted) return;
      const keepOld = !finalReasons.test(result.error?.reason ?? "");
      setState((old) => ({ ...(keepOld && old.id === id ? old : {}), ...result, id, reloads }));
      const interval = latestInterval.current;
      const waitMs = typeof interval === "number" ? interval : interval("data" in result ? result.data : undefined);
      if (waitMs > 0) timer = window.setTimeout(poll, waitMs);
    };
    void load();
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, [id, reloads, latestInterval, latestCall]);

  const reload = useCallback(() => setReloads((n) => n + 1), []);
  useEffect(() => {
    const refresh = (): void => {
      if (latestInterval.current !== 0) reload();
    };
    addEventListener(pageOutdated, refresh);
    return () => removeEventListener(pageOutdated, refresh);
  }, [reload, latestInterval]);
  const reloading = (state.reloads ?? 0) !== reloads;
  const outage = useContext(Outage);
  if (state.id !== id) return { error: outage, reload, reloading };
  return { ...state, error: state.error ?? (intervalMs === 0 ? undefined : outage), reload, reloading };
}

/** useLatest lets an effect use the newest value without restarting when the value changes. */
export function useLatest<T>(value: T): { readonly current: T } {
  const ref = useRef(value);
  ref.current = value;
  return ref;
}
