import createClient from "openapi-fetch";
import { root, segment } from "../paths";
import { plainMessage } from "./messages";
import type { ErrorInfo, paths } from "./schema";

const prefix = `${root}/api/v1`;

/**
 * A node that is frozen or cut off never closes the connection, so every request other than a stream has a timeout. It
 * exceeds the node's own deadline of 30 seconds, after which the node names the cause and the outcome.
 */
const timeoutMs = 35_000;

/** The name under which the console appears in the list of clients. */
export const consoleClientId = "console";

export const api = createClient<paths>({
  baseUrl: prefix,
  headers: { "streamhouse-client-id": consoleClientId },
  pathSerializer: (path, names) => path.replace(/\{(\w+)\}/g, (_, name: string) => segment(String(names[name]))),
  querySerializer: { array: { style: "form", explode: false } },
});

/** ApiError is a failed request. Its reason is the API's, PROXY if a proxy rejected it, or else UNREACHABLE. */
export class ApiError extends Error {
  constructor(
    readonly reason: string,
    message: string,
  ) {
    super(message);
  }
}

/** The window receives this event when the session may have changed or ended. The application then reloads it. */
export const sessionChanged = "session-changed";

export function toApiError(cause: unknown): ApiError {
  if (cause instanceof ApiError) return cause;
  return new ApiError("UNREACHABLE", `the node at ${location.host} is not responding`);
}

/** errorOf converts the body of an error response or event. A proxy may have sent something other than our JSON. */
export function errorOf(body: unknown, status: number): ApiError {
  const detail = (body as { error?: Partial<ErrorInfo> } | undefined)?.error;
  if (!detail?.reason && status >= 400 && status < 500) {
    const cause = [413, 414, 431].includes(status) ? " as too large" : "";
    return new ApiError("PROXY", `a proxy at ${location.host} rejected the request${cause} (HTTP status ${status})`);
  }
  if (!detail?.reason) return new ApiError("UNREACHABLE", `${location.host} responded with HTTP status ${status}`);
  if (detail.reason === "UNAUTHENTICATED") dispatchEvent(new Event(sessionChanged));
  return new ApiError(detail.reason, plainMessage(detail.message ?? detail.reason, detail.metadata?.field));
}

export interface Result<T> {
  data?: T;
  error?: unknown;
  response: Response;
}

/** Call starts a request, and passes the signal on to it. */
export type Call<T> = (signal: AbortSignal) => Promise<Result<T>>;

/** request returns the body of a successful response, and throws an ApiError otherwise. */
export async function request<T>(call: Call<T>, signal?: AbortSignal): Promise<T> {
  const timeout = AbortSignal.timeout(timeoutMs);
  let result: Result<T>;
  try {
    result = await call(signal ? AbortSignal.any([signal, timeout]) : timeout);
  } catch (cause) {
    throw toApiError(cause);
  }
  if (!result.response.ok) throw errorOf(result.error, result.response.status);
  return result.data as T;
}
