import { createParser } from "eventsource-parser";
import { ApiError, errorOf, toApiError, type Call } from "./client";

/**
 * readEvents calls onEvent for each server-sent event until the node ends the stream. It throws an ApiError if the
 * request or the stream fails. The browser's EventSource is not used, because it hides the body of an error response
 * and would restart a finished search.
 */
export async function readEvents(
  call: Call<ReadableStream<Uint8Array> | null>,
  signal: AbortSignal,
  onEvent: (name: string, data: unknown, id?: string) => void,
): Promise<void> {
  try {
    const { data: body, error, response } = await call(signal);
    if (!response.ok) throw errorOf(error, response.status);
    if (!body) throw new ApiError("INTERNAL", "the response has no body");
    const parser = createParser({
      onEvent: ({ event, data, id }) => {
        const value: unknown = JSON.parse(data);
        if (event === "error") throw errorOf(value, response.status);
        onEvent(event ?? "message", value, id);
      },
    });
    const decoder = new TextDecoder();
    const reader = body.getReader();
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      parser.feed(decoder.decode(chunk.value, { stream: true }));
    }
  } catch (cause) {
    throw toApiError(cause);
  }
}
