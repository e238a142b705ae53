import type { ComponentChildren, VNode } from "preact";
import type { ApiError } from "../api/client";
import type { Resource } from "../api/resource";
import { clock, list, numbered, sentence } from "../format";
import { Text } from "./text";

/** Loaded shows a resource's data, or its loading or error state. Old data stays visible while refreshes fail. */
export function Loaded<T>(props: { resource: Resource<T>; children: (data: T) => ComponentChildren }): VNode {
  const { data, error, loadedMs, reload } = props.resource;
  if (data === undefined) return error ? <Failure error={error} onRetry={reload} /> : <Loading />;
  return (
    <>
      {error && (
        <p class="notice warning stale" role="status">
          Not updated since {clock(loadedMs ?? 0)}. <Text>{sentence(error.message)}</Text>
        </p>
      )}
      {props.children(data)}
    </>
  );
}

/** Unchecked stands in for a warning that is absent when all is well, so that a failed request does not look like that. */
export function Unchecked({ resource, what }: { resource: Resource<unknown>; what: string }): VNode | null {
  if (!resource.error) return null;
  return (
    <p class="notice warning stale" role="status">
      The console failed to check {what}. <Text>{sentence(resource.error.message)}</Text>
    </p>
  );
}

export function Loading(): VNode {
  return (
    <div class="loading" role="status" aria-label="Loading">
      <span />
      <span />
      <span />
    </div>
  );
}

function failureTitle(reason: string): string {
  if (reason.endsWith("_NOT_FOUND") || reason === "OFFSET_OUT_OF_RANGE") return "Not found";
  if (reason === "PERMISSION_DENIED") return "You do not have permission to see this";
  if (reason === "NO_LEADER") return "No leader is available";
  return "The request failed";
}

export function Failure({ error, onRetry }: { error: ApiError; onRetry: () => void }): VNode {
  return (
    <div class="empty" role="alert">
      <p class="empty-title">{failureTitle(error.reason)}</p>
      <p>
        <Text>{sentence(error.message)}</Text>
      </p>
      <button onClick={onRetry}>Retry</button>
    </div>
  );
}

export function Empty({ title, children }: { title: string; children?: ComponentChildren }): VNode {
  return (
    <div class="empty">
      <p class="empty-title">{title}</p>
      {children}
    </div>
  );
}

/** Incomplete says which shards or nodes a list or a sum lacks. Shards without a leader are the graver cause. */
export function Incomplete({ shards = [], nodes = [] }: { shards?: number[]; nodes?: string[] }): VNode | null {
  if (shards.length === 0 && nodes.length === 0) return null;
  return (
    <p class="notice warning">
      <Text>
        {shards.length > 0
          ? `This is incomplete, because no leader responded for ${numbered("shard", shards)}.`
          : `These figures do not include ${list(nodes)}, which did not respond.`}
      </Text>
    </p>
  );
}
