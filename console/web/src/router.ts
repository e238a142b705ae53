import { useEffect, useState } from "preact/hooks";
import { nameOf, root, segment } from "./paths";

// The URL holds all state that selects what a view shows, so that every view can be linked and reloaded.

const base = `${root}/ui/`;
const navigated = "navigated";

/** A longer query goes into the fragment, which is not sent. A proxy could reject the cursor of many partitions. */
const maxQueryLength = 2000;

function currentQuery(): URLSearchParams {
  return new URLSearchParams(location.hash.startsWith("#?") ? location.hash.slice(1) : location.search);
}

export type Query = Record<string, string | number | undefined>;

export interface Route {
  /** The decoded path segments below /ui/. */
  path: string[];
  query: URLSearchParams;
}

/** href returns the URL of a view. Empty query parameters are omitted. */
export function href(path: (string | number)[], query: Query = {}): string {
  return base + path.map(segment).join("/") + search(new URLSearchParams(), query);
}

/** withQuery returns the current URL with some query parameters changed or removed. */
export function withQuery(changes: Query): string {
  return location.pathname + search(currentQuery(), changes);
}

function search(params: URLSearchParams, changes: Query): string {
  for (const [name, value] of Object.entries(changes)) {
    if (value === undefined || value === "") params.delete(name);
    else params.set(name, String(value));
  }
  const text = params.toString();
  return text && (text.length > maxQueryLength ? "#?" : "?") + text;
}

export function navigate(url: string, mode: "push" | "replace" = "push"): void {
  if (mode === "push") history.pushState(null, "", url);
  else history.replaceState(null, "", url);
  dispatchEvent(new Event(navigated));
}

function currentRoute(): Route {
  // A node with a prefix also serves the page without it.
  if (!location.pathname.startsWith(base)) {
    history.replaceState(null, "", root + location.pathname + location.search + location.hash);
  }
  const path = location.pathname.slice(base.length).split("/").filter(Boolean).map(nameOf);
  return { path, query: currentQuery() };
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
