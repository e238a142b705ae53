import { oneOf } from "../../components/form";
import { href } from "../../router";

export const scopes = { text: "Anywhere", key: "Exact key", header: "Header", field: "JSON field" };
export const starts = {
  end: "Newest first",
  start: "Oldest first",
  offset: "From an offset",
  time: "From a time",
  before: "Back from a time",
};

export const isolations = { read_committed: "Committed only", read_uncommitted: "Also open and aborted" };
export const formats = {
  auto: "Automatic",
  int: "Integer",
  uint: "Unsigned integer",
  float: "Floating point",
  latin1: "Latin-1",
  utf16be: "UTF-16 BE",
  utf16le: "UTF-16 LE",
};

export const avroEncodings = { bare: "Bare", prefixed: "Prefixed" };

type Format = Exclude<keyof typeof formats, "auto">;

/** Reading says which records are visible and how they are decoded. Defaults are absent, and the names are the API's. */
export interface Reading {
  isolation?: "read_uncommitted";
  key_format?: Format;
  value_format?: Format;
  avro_bytes?: "prefixed";
}

export function parseReading(get: (name: string) => string | null): Reading {
  const format = (name: string): Format | undefined => {
    const chosen = oneOf(formats, get(name), "auto");
    return chosen === "auto" ? undefined : chosen;
  };
  const avroBytes = oneOf(avroEncodings, get("avro_bytes"), "bare");
  return {
    isolation: get("isolation") === "read_uncommitted" ? "read_uncommitted" : undefined,
    key_format: format("key_format"),
    value_format: format("value_format"),
    avro_bytes: avroBytes === "bare" ? undefined : avroBytes,
  };
}

export function readingParams(reading: Reading): Reading & { decode: boolean } {
  return { ...reading, decode: true };
}

export function recordHref(topic: string, r: { partition: number; offset: string }, reading?: Reading): string {
  return href(["topics", topic, "records", r.partition, r.offset], { ...reading });
}

/** Selection is what the record browser shows. It is kept in the URL. */
export interface Selection {
  search: string;
  scope: keyof typeof scopes;
  from: keyof typeof starts;
  partition?: number;
  /** Offsets stay strings, because they can exceed the integers that a JavaScript number holds exactly. */
  offset?: string;
  /** The time range, which includes its start but not its end. */
  sinceMs?: number;
  untilMs?: number;
  live: boolean;
  reading: Reading;
}

export const isTimed = (from: Selection["from"]): boolean => from === "time" || from === "before";
export const isBackward = (s: Selection): boolean => s.from === "end" || s.from === "before";
export const hasRange = (s: Selection): boolean => s.sinceMs !== undefined || s.untilMs !== undefined;

export function parseSelection(query: URLSearchParams): Selection {
  const number = (name: string): number | undefined => (query.get(name) ? Number(query.get(name)) : undefined);
  const from = oneOf(starts, query.get("from"), "end");
  return {
    search: query.get("q") ?? "",
    scope: oneOf(scopes, query.get("in"), "text"),
    from,
    partition: number("partition"),
    offset: query.get("offset") ?? undefined,
    sinceMs: isTimed(from) ? number("time") : undefined,
    untilMs: isTimed(from) ? number("until") : undefined,
    live: query.has("live"),
    reading: parseReading((name) => query.get(name)),
  };
}

/** Lists show only the start of large records. The page of a record shows all of it. */
const previewBytes = 4096;

export function commonParams(s: Selection): Reading & { partition?: number; max_value_bytes: number; decode: boolean } {
  return { partition: s.partition, max_value_bytes: previewBytes, ...readingParams(s.reading) };
}

export function positionParams(s: Selection): {
  from?: "start" | "end";
  offset?: string;
  since_ms?: number;
  until_ms?: number;
} {
  if (s.from === "offset") return { offset: s.offset };
  return { from: isBackward(s) ? "end" : "start", since_ms: s.sinceMs, until_ms: s.untilMs };
}

export function filterParams(s: Selection): { text?: string; key?: string; header?: string; field?: string } {
  return s.search === "" ? {} : { [s.scope]: s.search };
}
