import type { VNode } from "preact";
import type { Group, GroupSummary } from "../../api/schema";
import { Badge, type Tone } from "../../components/text";
import { count, duration, unknown } from "../../format";

const states: Record<Group["state"], [Tone, string]> = {
  stable: ["neutral", "Stable"],
  rebalancing: ["warning", "Rebalancing"],
  empty: ["neutral", "No members"],
};

export function StateBadge({ state }: { state: Group["state"] }): VNode {
  const [tone, label] = states[state];
  return <Badge tone={tone}>{label}</Badge>;
}

export const outlooks: Record<Group["outlook"], [Tone, string]> = {
  caught_up: ["good", "Caught up"],
  keeping_pace: ["neutral", "Keeping pace"],
  catching_up: ["neutral", "Catching up"],
  falling_behind: ["warning", "Falling behind"],
  no_commit: ["neutral", "No commit yet"],
  stalled: ["bad", "Stalled"],
  unknown: ["neutral", "Measuring"],
};

export function OutlookBadge({ outlook }: { outlook: Group["outlook"] }): VNode {
  const [tone, label] = outlooks[outlook];
  return <Badge tone={tone}>{label}</Badge>;
}

/** Consumers commit every few seconds, so a smaller lag than this is normal. */
export const notableLagSeconds = 60;

export function lagTime(seconds: number | undefined): string {
  if (seconds === undefined) return unknown;
  return seconds > 0 && seconds < 1 ? "< 1 s" : duration(Math.round(seconds));
}

/** Lag is the lag of a group or of one of its partitions. Only a lower limit may be known. */
type Lag = Pick<GroupSummary, "lag" | "lag_seconds" | "min_lag" | "min_lag_seconds" | "partitions_without_commit">;

/** leastSeconds returns the lag in time, or as much of it as is known. */
export const leastSeconds = (l: Lag): number => l.lag_seconds ?? l.min_lag_seconds ?? 0;

export function lagRecords(l: Lag): string {
  if (l.min_lag) return `at least ${count(l.min_lag)}`;
  return l.partitions_without_commit ? "unknown" : count(l.lag);
}

export function lagAge(l: Lag): string {
  if ((l.min_lag_seconds ?? 0) >= 1) return `at least ${lagTime(l.min_lag_seconds)}`;
  return l.partitions_without_commit ? "unknown" : lagTime(l.lag_seconds);
}

export function LagTime({ seconds }: { seconds?: number }): VNode {
  return <span class={(seconds ?? 0) >= notableLagSeconds ? "notable" : undefined}>{lagTime(seconds)}</span>;
}

export function LagAge({ lag }: { lag: Lag }): VNode {
  return <span class={leastSeconds(lag) >= notableLagSeconds ? "notable" : undefined}>{lagAge(lag)}</span>;
}
