import type { VNode } from "preact";
import { api } from "../../api/client";
import { useResource } from "../../api/resource";
import { Unchecked } from "../../components/states";
import { plural } from "../../format";
import { href } from "../../router";
import { age, Blocked, blocked, TransactionLink } from "./states";

/** A busy producer always has a transaction open, so a younger one is not worth a notice. */
const notableAgeMs = 5000;
const shownBlockers = 3;

interface Props {
  /** The topics whose readers are of interest. */
  topics: string[];
  /** A consumer group whose offsets are of interest too. */
  group?: string;
}

/** Blockers names the oldest transactions that block the readers of some topics. It shows nothing if there are none. */
export function Blockers({ topics, group }: Props): VNode | null {
  const topic = group === undefined && topics.length === 1 ? topics[0] : undefined;
  const params = { query: { topic, blocking: true, older_than_ms: notableAgeMs, limit: 1000 } };
  const resource = useResource([params], (signal) => api.GET("/transactions", { params, signal }));
  const { data } = resource;
  if (!data || resource.error) return <Unchecked resource={resource} what="whether transactions block reads" />;
  const wanted = new Set(topics);
  const blockers = data.transactions
    .map((t) => ({
      t,
      names: blocked({
        partitions: t.partitions.filter((p) => wanted.has(p.topic)),
        groups: t.groups.filter((g) => g.group === group),
      }),
    }))
    .filter(({ names }) => names.length > 0)
    .toSorted((a, b) => (a.t.start_time_ms ?? 0) - (b.t.start_time_ms ?? 0));
  return (
    <>
      {blockers.slice(0, shownBlockers).map(({ t, names }) => (
        <p key={t.id} class="notice warning">
          Transaction <TransactionLink id={t.id} /> has been unfinished for {age(t, data.time_ms)}. It blocks committed
          reads in <Blocked names={names} />.
        </p>
      ))}
      {blockers.length > shownBlockers && (
        <p class="notice warning">
          Reads are also blocked by{" "}
          <a href={href(["transactions"])}>{plural(blockers.length - shownBlockers, "newer transaction")}</a>.
        </p>
      )}
    </>
  );
}
