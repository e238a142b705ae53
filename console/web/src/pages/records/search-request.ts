import { api, ApiError } from "../../api/client";
import type { Record as LogRecord, SearchDone, SearchMatches, SearchProgress } from "../../api/schema";
import { readEvents } from "../../api/stream";
import { commonParams, filterParams, positionParams, type Selection } from "./selection";

export interface SearchRequest {
  topic: string;
  selection: Selection;
  limit: number;
  /** Continues an earlier request. */
  cursor?: string;
  /** Leaves large records as they are, and reads every partition to its end. */
  whole?: boolean;
}

/** SearchEvent is any event of a search. Its cursor resumes after its records. */
export interface SearchEvent {
  records: LogRecord[];
  progress: SearchProgress;
  cursor?: string;
}

/** runSearch runs one request of a search. It throws an ApiError unless the node has said why the request ended. */
export async function runSearch(
  { topic, selection, limit, cursor, whole }: SearchRequest,
  signal: AbortSignal,
  onEvent: (event: SearchEvent) => void,
): Promise<SearchDone> {
  const { partition, ...common } = { ...commonParams(selection), ...filterParams(selection), limit };
  const query = whole ? { ...common, max_value_bytes: undefined } : common;
  const next = { path: { topic }, query };
  const first = { path: { topic }, query: { ...query, partition, ...positionParams(selection), exhaustive: whole } };
  let done: SearchDone | undefined;
  await readEvents(
    (signal) =>
      cursor
        ? api.POST("/topics/{topic}/search/next", { params: next, body: { cursor }, parseAs: "stream", signal })
        : api.GET("/topics/{topic}/search", { params: first, parseAs: "stream", signal }),
    signal,
    (name, data, id) => {
      const records = name === "records" ? (data as SearchMatches).records : [];
      onEvent({ records, progress: data as SearchProgress, cursor: id });
      if (name === "done") done = data as SearchDone;
    },
  );
  if (!done) throw new ApiError("UNREACHABLE", "the connection closed before the search had finished");
  return done;
}
