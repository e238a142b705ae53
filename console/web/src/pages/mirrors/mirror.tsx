import type { VNode } from "preact";
import { useRef } from "preact/hooks";
import { api } from "../../api/client";
import { pollMs, useResource } from "../../api/resource";
import type { Mirror, MirrorStatus } from "../../api/schema";
import { oneOf } from "../../components/form";
import { Card, Page, Stat, Stats } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { Filter, Pager } from "../../components/table";
import { Text } from "../../components/text";
import { bytesPerSecond, count, dateTime, duration, perSecond, plural, recent, sentence } from "../../format";
import { href } from "../../router";
import { useCan, useRestricted } from "../../session";
import { LagTime } from "../groups/badges";
import { ChangeMirror } from "./change";
import { remaining, StateBadge } from "./states";
import { GroupTable, NoticeTable, TopicTable } from "./tables";

/** Producers wait during a promotion, so the page then refreshes more often. */
const promotionPollMs = 1000;

export function MirrorPage({ name, query }: { name: string; query: URLSearchParams }): VNode {
  const search = query.get("search") ?? "";
  const cursor = query.get("cursor") ?? undefined;
  const sort = oneOf({ name: 0, state: 0, lag: 0 }, query.get("sort"), "state");
  const params = { path: { mirror: name }, query: { search: search.trim() || undefined, sort, cursor, limit: 50 } };
  const latest = useResource(
    [params],
    (signal) => api.GET("/mirrors/{mirror}", { params, signal }),
    (s) => (s?.mirror.state === "promoting" ? promotionPollMs : pollMs),
  );
  // The previous status stays while other topics load, so that the filter keeps the focus.
  const shown = useRef(latest);
  if (latest.data ?? latest.error) shown.current = latest;
  const mirror = shown.current.data?.mirror;
  const canAlter = useCan("alter_cluster");
  const visible = useRestricted() ? " that you may see" : "";
  return (
    <Page
      title={name}
      parents={[{ label: "Mirrors", href: href(["mirrors"]) }]}
      badge={mirror && <StateBadge state={mirror.state} />}
      actions={mirror && canAlter && <Actions mirror={mirror} onDone={latest.reload} />}
    >
      <Loaded resource={shown.current}>
        {(s) => (
          <>
            <Summary status={s} />
            <Card title="Topics" aside={<Filter label="Filter topics" name="search" value={search} />}>
              {s.total === 0 ? (
                <Empty title={search ? "No topic matches the filter" : `The mirror has no topics${visible}`} />
              ) : (
                <TopicTable status={s} sort={sort} />
              )}
              <Pager page={s} shown={s.topics.length} cursor={cursor} />
            </Card>
            {s.mirror.spec.groups.length + s.groups.length > 0 && (
              <Card title="Consumer groups">
                {s.groups.length === 0 ? (
                  <Empty title={`The mirror reports no consumer groups${visible}`} />
                ) : (
                  <GroupTable groups={s.groups} />
                )}
              </Card>
            )}
            {s.notices.length > 0 && (
              <Card title="Not copied, or needs attention">
                <NoticeTable label="Notices" notices={s.notices} />
              </Card>
            )}
            <Settings status={s} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Actions({ mirror: m, onDone }: { mirror: Mirror; onDone: () => void }): VNode | null {
  if (m.state === "promoted") return null;
  const paused = m.state === "paused" ? "The mirror is paused." : undefined;
  return (
    <>
      <ChangeMirror mirror={m.name} id={m.id} change="pause" onDone={onDone} />
      <ChangeMirror mirror={m.name} id={m.id} change="resume" offerSkip={m.stopped_topics > 0} onDone={onDone} />
      <ChangeMirror mirror={m.name} id={m.id} change="promote" disabled={paused} onDone={onDone} />
    </>
  );
}

function Summary({ status: { mirror: m, groups, notices } }: { status: MirrorStatus }): VNode {
  const waiting = groups.filter((g) => g.state === "waiting").length;
  const pending = groups.filter((g) => g.state === "pending").length;
  const incomplete = notices.filter((n) => n.incomplete).length;
  return (
    <div class="card">
      <Stats>
        <Stat label="Topics" note={`${count(m.promoted_topics)} promoted`}>
          {count(m.topics)}
        </Stat>
        {m.state !== "promoted" && (
          <>
            <Stat label="Lag in records" note={m.source_seen_ms ? `As of ${recent(m.source_seen_ms)}` : undefined}>
              {count(m.progress.lag_records)}
            </Stat>
            <Stat label="Lag in time">
              <LagTime seconds={m.progress.lag_seconds} />
            </Stat>
            <Stat label="Records copied" note={bytesPerSecond(m.progress.bytes_per_second)}>
              {perSecond(m.progress.records_per_second)}
            </Stat>
            <Stat label="Remaining">{remaining(m)}</Stat>
          </>
        )}
        <Stat label="Notices">{count(notices.length)}</Stat>
      </Stats>
      {m.error && (
        <p class="notice bad">
          <Text>{sentence(m.error)}</Text>
        </p>
      )}
      {m.stopped_topics > 0 && (
        <p class="notice bad">
          A fault has stopped {plural(m.stopped_topics, "topic")}. The copied records stay readable. Resume a topic once
          the cause is gone, or copy it again with <code>streamhouse mirror reset</code>.
        </p>
      )}
      {incomplete > 0 && (
        <p class="notice bad">
          <strong>The copy is incomplete.</strong> {plural(incomplete, "notice names", "notices name")} something that
          is missing here, does not work here, or could not be compared. If a planned promotion would lose it, you must
          fix or accept it first.
        </p>
      )}
      {pending > 0 && (
        <p class="notice warning">{plural(pending, "group lacks", "groups lack")} offsets that exist at the source.</p>
      )}
      {waiting > 0 && <p class="notice warning">The consumers of {plural(waiting, "group")} wait for a takeover.</p>}
      {m.state === "promoting" && (
        <p class="notice" role="status">
          The promotion waits until writes at the source have stopped and the copy is complete.
        </p>
      )}
    </div>
  );
}

function Settings({ status: { mirror: m, acls, schemas } }: { status: MirrorStatus }): VNode {
  const { spec } = m;
  const notCopied = "Not copied";
  const principals = Object.entries(spec.principals ?? {}).map(([principal, user]) => `${principal} to ${user}`);
  if (spec.map_common_names) principals.push("Certificates to their common names");
  const settings = {
    Source: spec.source.join(", "),
    "Source cluster id": m.source_cluster_id,
    "Secret name": spec.secret ?? "None",
    Created: dateTime(m.created_ms),
    "Topic patterns": spec.topics.join(" "),
    "Excluded topics": spec.exclude_topics?.join(" ") ?? "None",
    "Group offsets": spec.groups.join(" ") || "Groups with offsets in the topics",
    "Excluded groups": spec.exclude_groups?.join(" ") ?? "None",
    ...(spec.keep && { "Groups that may move here": spec.allow_takeover?.join(" ") ?? "None before a promotion" }),
    ACLs: spec.acls ? `${count(acls)} copied, ${spec.cluster_acls ? "with" : "without"} cluster ACLs` : notCopied,
    "Mapped principals": principals.join("; ") || "None",
    Schemas: spec.registry ? `${plural(schemas, "version")} from ${spec.registry}` : notCopied,
    Retention: spec.keep ? "Applied by this cluster" : "Follows the source",
    "Upload interval": duration(spec.interval_ms / 1000),
    "Rate limit": spec.max_bytes_per_second ? bytesPerSecond(spec.max_bytes_per_second) : "None",
  };
  return (
    <Card title="Settings">
      <dl class="stats mirror-settings">
        {Object.entries(settings).map(([term, value]) => (
          <div key={term}>
            <dt>{term}</dt>
            <dd>
              <Text>{value}</Text>
            </dd>
          </div>
        ))}
      </dl>
    </Card>
  );
}
