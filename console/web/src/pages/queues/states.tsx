import type { VNode } from "preact";
import type { Queue, QueueCounts, QueueDrops } from "../../api/schema";
import type { Column } from "../../components/table";
import { Text, type Tone } from "../../components/text";
import { count } from "../../format";
import { LagTime } from "../groups/badges";
import { recordHref } from "../records/selection";
import { totalDrops } from "./drops";

type State = keyof QueueCounts;

export const states: Record<State, { label: string; note: string; tone: Tone }> = {
  ready: { label: "Ready", note: "Waiting for a worker", tone: "neutral" },
  locked: { label: "Locked", note: "Held by a worker", tone: "good" },
  delayed: { label: "Delayed", note: "Not due yet", tone: "neutral" },
  blocked: { label: "Blocked", note: "Behind other records", tone: "warning" },
  dead: { label: "Unstored letters", note: "Dead, letter not stored yet", tone: "bad" },
};

export const stateNames = Object.keys(states) as State[];

/** stateLabel names the state of one record. As the title of a count, "Dead" would suggest that it includes letters. */
export const stateLabel = (state: State): string => (state === "dead" ? "Dead" : states[state].label);

interface Counted {
  counts?: QueueCounts;
  dead_letter_topic?: string;
  dead_letters?: number;
  dropped?: QueueDrops;
  oldest_due_age_ms?: number;
  unavailable_partitions?: number;
  hidden_topics?: boolean;
}

/** known discards a zero that omits unavailable partitions or hidden topics, because those may hold records. */
export const known = (row: Counted, n?: number): number | undefined =>
  n === 0 && (row.unavailable_partitions || row.hidden_topics) ? undefined : n;

/** deadJobs adds the stored letters of a queue to its dead records. It discards a zero that omits uncounted letters. */
export function deadJobs(row: Counted): number | undefined {
  const n = (row.counts?.dead ?? 0) + (row.dead_letters ?? 0);
  return n === 0 && row.dead_letter_topic && row.dead_letters === undefined ? undefined : n;
}

/** countColumns returns the columns that queues and their partitions share. Only a queue knows its stored letters. */
export const countColumns = (deadTitle: string, dead: (row: Counted) => number | undefined): Column<Counted>[] => [
  ...stateNames.map((state) => ({
    title: state === "dead" ? deadTitle : states[state].label,
    kind: "number" as const,
    secondary: state === "delayed" || state === "blocked",
    cell: (row: Counted) => (
      <span class={state === "dead" && dead(row) ? "notable" : undefined}>
        {count(known(row, state === "dead" ? dead(row) : row.counts?.[state]))}
      </span>
    ),
  })),
  {
    title: "Dropped",
    kind: "number",
    secondary: true,
    cell: (row) => (
      <span class={row.dropped && "notable"}>
        {count((row.dropped ?? row.counts) ? known(row, totalDrops(row)) : undefined)}
      </span>
    ),
  },
  {
    title: "Longest wait",
    kind: "number",
    secondary: true,
    cell: (row) => <LagTime seconds={known(row, row.oldest_due_age_ms && row.oldest_due_age_ms / 1000)} />,
  },
];

export function readsCommitted(queue: Queue): boolean {
  return queue.configs.some((c) => c.name === "share.isolation.level" && c.value === "read_committed");
}

export interface Position {
  topic: string;
  partition: number;
  offset: string;
}

/** RecordLink opens a record with the queue's isolation level, because a queue can deliver aborted records. */
export function RecordLink({ queue, at }: { queue: Queue; at: Position }): VNode {
  return (
    <a class="name" href={recordHref(at.topic, at, readsCommitted(queue) ? {} : { isolation: "read_uncommitted" })}>
      <Text>{at.topic}</Text> / {at.partition} / {at.offset}
    </a>
  );
}
