import type { VNode } from "preact";
import type { Group } from "../../api/schema";
import { Badge, type Tone } from "../../components/text";
import { duration, unknown } from "../../format";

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

export function LagTime({ seconds }: { seconds?: number }): VNode {
  return <span class={(seconds ?? 0) >= notableLagSeconds ? "notable" : undefined}>{lagTime(seconds)}</span>;
}
