import type { VNode } from "preact";
import type { Queue, QueueSummary } from "../../api/schema";
import { Text } from "../../components/text";
import { count, dateTime, list, plural } from "../../format";

const causes = [
  ["failed", "failed without a dead-letter topic"],
  ["deleted", "deleted by retention, a request or a recovery"],
  ["compacted", "removed by compaction"],
  ["skipped", "skipped by a reset"],
] as const;

export function totalDrops({ dropped }: Pick<QueueSummary, "dropped">): number {
  return causes.reduce((sum, [cause]) => sum + (dropped?.[cause] ?? 0), 0);
}

/** Drops explains the records that the queue has lost, or has not delivered at their due times. */
export function Drops({ queue }: { queue: Queue }): VNode {
  const { dropped, unusable_due_times: unusable = 0 } = queue;
  return (
    <>
      {dropped && (
        <p class="notice warning">
          <strong>The queue has dropped {plural(totalDrops(queue), "record")}:</strong>{" "}
          {list(
            causes.filter(([cause]) => dropped[cause] > 0).map(([cause, text]) => `${count(dropped[cause])} ${text}`),
          )}
          . The last drop was at {dateTime(dropped.last_ms)}.
        </p>
      )}
      {unusable > 0 && (
        <p class="notice warning">
          <strong>{plural(unusable, "record")} had an unusable due time.</strong> The header{" "}
          <code>streamhouse-deliver-at</code> must be an RFC 3339 time with a zone, or the seconds, milliseconds,
          microseconds or nanoseconds since the Unix epoch, and within the topic's <code>queue.retention.ms</code>.{" "}
          {queue.dead_letter_topic
            ? "Any other record becomes a dead letter."
            : "Without dead letters, any other record is dropped."}
        </p>
      )}
      {queue.deleted_topics?.map((topic) => (
        <p key={topic} class="notice bad">
          <strong>
            The topic <Text>{topic}</Text> was deleted,
          </strong>{" "}
          together with any records that were unsettled, unless it is restored. Once it exists again, a worker adds it
          to the queue. To forget it, use <code>streamhouse queue alter --remove-topic</code>.
        </p>
      ))}
    </>
  );
}
