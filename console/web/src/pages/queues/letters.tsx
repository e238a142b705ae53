import type { VNode } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { api } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Queue, Record as LogRecord, RedrivenLetters } from "../../api/schema";
import { isNull, valueOf } from "../../bytes";
import { Card } from "../../components/layout";
import { Empty, Loaded, Unchecked } from "../../components/states";
import { Pager, Table, type Column } from "../../components/table";
import { Badge, Text } from "../../components/text";
import { count, plural, recent, unknown } from "../../format";
import { href } from "../../router";
import { MissingPartitions, Preview, SkippedRecords } from "../records/list";
import { recordHref } from "../records/selection";
import { RecordLink, type Position } from "./states";

const prefix = "__dlq.errors.";
const automaticPrefix = "__dead.";

function header(letter: LogRecord, name: string): string | undefined {
  return letter.headers.findLast((h) => h.key === prefix + name)?.value;
}

/** originalOf checks the headers, because any producer can write a record that looks like a letter. */
function originalOf(letter: LogRecord): Position | undefined {
  const [topic = "", partition = "", offset = ""] = ["topic", "partition", "offset"].map((name) =>
    header(letter, name),
  );
  const valid = /^(?!\.\.?$)[\w.-]+$/.test(topic) && /^\d{1,9}$/.test(partition) && /^\d{1,19}$/.test(offset);
  return valid ? { topic, partition: Number(partition), offset } : undefined;
}

export function DeadLetters({ queue, cursor }: { queue: Queue; cursor?: string }): VNode {
  if (queue.dead_letter_topic === "(hidden)")
    return <Empty title="You do not have permission to see the dead letters" />;
  if (queue.dead_letter_topic?.startsWith(automaticPrefix)) return <AutomaticLetters queue={queue} cursor={cursor} />;
  if (queue.dead_letter_topic) return <Letters queue={queue} topic={queue.dead_letter_topic} cursor={cursor} />;
  return (
    <div class="card">
      <Empty title="The queue has no dead-letter topic">
        <p>
          It drops the records that are rejected or reach the delivery limit. To keep them, set{" "}
          <code>errors.deadletterqueue.enable</code> to <code>true</code>.
        </p>
      </Empty>
    </div>
  );
}

/** Each topic of the queue has a dead-letter topic of its own. A cursor belongs to one of them, so the others are links. */
function AutomaticLetters({ queue, cursor }: { queue: Queue; cursor?: string }): VNode {
  const shown = queue.dead_letter_topic ?? "";
  const others = queue.topics.map((topic) => automaticPrefix + topic).filter((topic) => topic !== shown);
  return (
    <>
      <Letters queue={queue} topic={shown} cursor={cursor} />
      {others.length > 0 && (
        <p class="muted small">
          The queue's other topics get their own dead-letter topics with their first letters:
          {others.map((topic) => (
            <span key={topic}>
              {" "}
              <a href={href(["topics", topic, "records"])}>
                <Text>{topic}</Text>
              </a>
            </span>
          ))}
        </p>
      )}
    </>
  );
}

function isRedriven({ ranges }: RedrivenLetters, topic: string, letter: LogRecord): boolean {
  const offset = BigInt(letter.offset);
  return ranges.some(
    (r) => r.topic === topic && r.partition === letter.partition && BigInt(r.from) <= offset && offset < BigInt(r.to),
  );
}

/** Like the other lists of records, Letters does not poll. It reloads when letters start or stop waiting. */
function Letters({ queue, topic, cursor }: { queue: Queue; topic: string; cursor?: string }): VNode {
  const path = { topic };
  const query = { limit: 50, max_value_bytes: 1024, decode: true };
  const page = useResource(
    [topic, cursor],
    (signal) =>
      cursor
        ? api.POST("/topics/{topic}/records/next", { params: { path, query }, body: { cursor }, signal })
        : api.GET("/topics/{topic}/records", { params: { path, query: { ...query, from: "end" } }, signal }),
    0,
  );
  const params = { path: { queue: queue.name } };
  const redriven = useResource([params], (signal) => api.GET("/queues/{queue}/redriven", { params, signal }));
  const counted = useRef(queue.dead_letters);
  const [reloadPage, reloadRedriven] = [page.reload, redriven.reload];
  useEffect(() => {
    if (counted.current === queue.dead_letters) return;
    counted.current = queue.dead_letters;
    reloadPage();
    reloadRedriven();
  }, [queue.dead_letters, reloadPage, reloadRedriven]);
  // An automatic topic does not exist before its first letter.
  if (topic.startsWith(automaticPrefix) && page.error?.reason === "TOPIC_NOT_FOUND")
    return <Empty title="There are no dead letters" />;
  const letters = page.data?.records.filter((r) => header(r, "group") === queue.name) ?? [];
  const covered = redriven.error ? undefined : redriven.data;
  const waiting = covered && new Set(letters.filter((r) => !isRedriven(covered, topic, r)));
  const columns: Column<LogRecord>[] = [
    {
      title: "State",
      cell: (r) => {
        if (!waiting) return unknown;
        return waiting.has(r) ? <Badge tone="warning">Waiting</Badge> : <Badge tone="neutral">Redriven</Badge>;
      },
    },
    {
      title: "Original record",
      cell: (r) => {
        const at = originalOf(r);
        return at ? <RecordLink queue={queue} at={at} /> : unknown;
      },
    },
    { title: "Letter", cell: (r) => <a href={recordHref(topic, r)}>{recent(r.timestamp_ms)}</a> },
    {
      title: "Deliveries",
      kind: "number",
      secondary: true,
      cell: (r) => <Text>{header(r, "delivery.count")?.slice(0, 10) ?? unknown}</Text>,
    },
    { title: "Reason", cell: (r) => <Text>{header(r, "message") ?? unknown}</Text> },
  ];
  if (letters.some((r) => !isNull(valueOf(r)))) {
    columns.push({
      title: "Value",
      secondary: true,
      cell: (r) => (
        <span class="data">
          <Preview field={valueOf(r)} decoded={r.value_decoded} />
        </span>
      ),
    });
  }
  const search = href(["topics", topic, "records"], { in: "header", q: `${prefix}group=${queue.name}` });
  return (
    <Card
      title="Dead letters, newest first"
      aside={
        <>
          {waiting && letters.length > 0 && (
            <span class="muted">
              {count(waiting.size)} waiting and {count(letters.length - waiting.size)} redriven on this page
            </span>
          )}
          <button class="quiet" onClick={page.reload}>
            Refresh
          </button>
        </>
      }
    >
      <Loaded resource={page}>
        {({ records, more, skipped, next_cursor: next, unavailable_partitions: missing }) => (
          <>
            <Unchecked resource={redriven} what="which letters were redriven" />
            <SkippedRecords count={skipped} />
            <MissingPartitions partitions={missing} />
            {records.length > letters.length && (
              <p class="notice neutral">
                This page omits {plural(records.length - letters.length, "record")} that this queue did not write.{" "}
                <a href={search}>Search the whole topic for its letters</a>.
              </p>
            )}
            {letters.length > 0 ? (
              <Table
                label="Dead letters"
                columns={columns}
                rows={letters}
                rowKey={(r) => `${r.partition}/${r.offset}`}
              />
            ) : (
              <Empty title={`There are no dead letters${more || cursor || missing ? " on this page" : ""}`} />
            )}
            <Pager
              page={{ next_cursor: more ? next : undefined }}
              shown={letters.length}
              cursor={cursor}
              unit="on this page"
            />
            <p class="card-foot muted small">
              Letters stay in{" "}
              <a href={href(["topics", topic])}>
                <Text>{topic}</Text>
              </a>{" "}
              until retention deletes them, even after a redrive has delivered or skipped them. A job with several
              waiting letters counts once.
            </p>
          </>
        )}
      </Loaded>
    </Card>
  );
}
