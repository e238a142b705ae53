import type { VNode } from "preact";
import type { Transaction } from "../../api/schema";
import { Badge, Text, type Tone } from "../../components/text";
import { duration, numbered, unknown } from "../../format";
import { href } from "../../router";

const states: Record<Transaction["state"], [Tone, string]> = {
  empty: ["neutral", "Unused"],
  open: ["neutral", "Open"],
  undecided: ["neutral", "Undecided"],
  committing: ["neutral", "Committing"],
  aborting: ["warning", "Aborting"],
  committed: ["good", "Committed"],
  aborted: ["warning", "Aborted"],
  unknown: ["bad", "No coordinator"],
};

export function StateBadge({ state }: { state: Transaction["state"] }): VNode {
  const [tone, label] = states[state];
  return <Badge tone={tone}>{label}</Badge>;
}

/** The id is a query parameter, because a browser would remove an id such as .. from a path. */
export function TransactionLink({ id }: { id: string }): VNode {
  return (
    <a class="name" href={href(["transactions", "describe"], { id })}>
      <Text>{id}</Text>
    </a>
  );
}

/** age formats the age of a transaction. nowMs must come from the node, because the viewer's clock may be wrong. */
export function age(t: Transaction, nowMs: number): string {
  return t.start_time_ms === undefined ? unknown : duration(Math.max(Math.round((nowMs - t.start_time_ms) / 1000), 0));
}

export function timeout(t: Transaction): string {
  return t.timeout_ms === undefined ? unknown : duration(t.timeout_ms / 1000);
}

/** blocked names what a transaction blocks, as in "partitions 0 to 3 of orders" and "group billing". */
export function blocked(t: Pick<Transaction, "partitions" | "groups">): string[] {
  const byTopic = new Map<string, number[]>();
  for (const p of t.partitions.filter((p) => p.blocking)) {
    const numbers = byTopic.get(p.topic) ?? [];
    numbers.push(p.partition);
    byTopic.set(p.topic, numbers);
  }
  return [
    ...Array.from(byTopic, ([topic, numbers]) => `${numbered("partition", numbers)} of ${topic}`),
    ...t.groups.filter((g) => g.blocking).map((g) => `group ${g.group}`),
  ];
}

const shownNames = 3;

/** Blocked shows the result of blocked. */
export function Blocked({ names }: { names: string[] }): VNode {
  const rest = names.length - shownNames;
  return <Text>{names.slice(0, shownNames).join(", ") + (rest > 0 ? ` and ${rest} more` : "")}</Text>;
}
