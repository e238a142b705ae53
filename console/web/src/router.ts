import { useEffect, useState } from "preact/hooks";

// The URL holds all state that selects what a view shows, so that every view can be linked and reloaded.

const base = "/ui/";
const navigated = "navigated";

export type Query = Record<string, string | number | undefined>;

export interface Route {
  /** The decoded path segments below /ui/. */
  path: string[];
  query: URLSearchParams;
}

/** href returns the URL of a view. Empty query parameters are omitted. */
export function href(path: (string | number)[], query: Query = {}): string {
  return base + path.map(encodeURIComponent).join("/") + search(new URLSearchParams(), query);
}

/** withQuery returns the current URL with some query parameters changed or removed. */
export function withQuery(changes: Query): string {
  return location.pathname + search(new URLSearchParams(location.search), changes);
}

function search(params: URLSearchParams, changes: Query): string {
  for (const [name, value] of Object.entries(changes)) {
    if (value === undefined || value === "") params.delete(name);
    else params.set(name, String(value));
  }
  return params.size > 0 ? `?${params.toString()}` : "";
}

export function navigate(url: string, mode: "push" | "replace" = "push"): void {
  if (mode === "push") history.pushState(null, "", url);
  else history.replaceState(null, "", url);
  dispatchEvent(new Event(navigated));
}

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment; // a hand-typed URL may contain a lone percent sign
  }
}

function currentRoute(): Route {
  const path = location.pathname.slice(base.length).split("/").filter(Boolean).map(decode);
  return { path, query: new URLSearchParams(location.search) };
}

/** followLink handles a plain click on a link within the console without loading the page again. */
function followLink(event: MouseEvent): void {
  const link = event.target instanceof Element ? event.target.closest("a") : null;
  const modified = event.button !== 0 || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey;
  if (!link?.getAttribute("href")?.startsWith(base) || modified) return;
  event.preventDefault();
  navigate(link.href);
}

/** useRoute returns the current route. Only the root of the application calls it. */
export function useRoute(): Route {
  const [route, setRoute] = useState(currentRoute);
  useEffect(() => {
    const abort = new AbortController();
    const update = (): void => setRoute(currentRoute());
    addEventListener("popstate", update, { signal: abort.signal });
    addEventListener(navigated, update, { signal: abort.signal });
    addEventListener("click", followLink, { signal: abort.signal });
    return () => abort.abort();
  }, []);
  return route;
}
