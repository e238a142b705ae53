import { oneOf } from "../../components/form";

export const scopes = { text: "Anywhere", key: "Exact key", header: "Header" };
export const starts = { end: "Newest first", start: "Oldest first", offset: "From an offset", time: "From a time" };

/** Selection is what the record browser shows. It is kept in the URL. */
export interface Selection {
  search: string;
  scope: keyof typeof scopes;
  from: keyof typeof starts;
  partition?: number;
  /** Offsets stay strings, because they can exceed the integers that a JavaScript number holds exactly. */
  offset?: string;
  timeMs?: number;
  live: boolean;
}

export function parseSelection(query: URLSearchParams): Selection {
  const number = (name: string): number | undefined => (query.get(name) ? Number(query.get(name)) : undefined);
  return {
    search: query.get("q") ?? "",
    scope: oneOf(scopes, query.get("in"), "text"),
    from: oneOf(starts, query.get("from"), "end"),
    partition: number("partition"),
    offset: query.get("offset") ?? undefined,
    timeMs: number("time"),
    live: query.has("live"),
  };
}

/** Lists show only the start of large records. The page of a record shows all of it. */
const previewBytes = 4096;

export function commonParams(s: Selection): { partition?: number; max_value_bytes: number; decode: boolean } {
  return { partition: s.partition, max_value_bytes: previewBytes, decode: true };
}

export function positionParams(s: Selection): { from?: "start" | "end"; offset?: string; timestamp_ms?: number } {
  if (s.from === "offset") return { offset: s.offset };
  if (s.from === "time") return { timestamp_ms: s.timeMs };
  return { from: s.from };
}

export function filterParams(s: Selection): { text?: string; key?: string; header?: string } {
  return s.search === "" ? {} : { [s.scope]: s.search };
}
