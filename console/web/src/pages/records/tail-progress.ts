import type { OffsetRange, Record as LogRecord, RecordsEvent } from "../../api/schema";

export const keptRecords = 200;

/** TailProgress is what a live tail has seen since it started. */
export interface TailProgress {
  /** The newest records, newest first. */
  records: LogRecord[];
  /** How many records the node has sent. With a filter, all of them match. */
  received: number;
  /** How many offsets the node has passed over to keep up. Whether their records match a filter is unknown. */
  unread: number;
  /** The first of those offsets in each partition. */
  firstUnread: ReadonlyMap<number, OffsetRange["from"]>;
  /** How many records were deleted or lost before the node could read them. */
  lost: number;
}

export const noProgress: TailProgress = { records: [], received: 0, unread: 0, firstUnread: new Map(), lost: 0 };

export function advance(old: TailProgress, { records, skipped = 0, unread: ranges = [] }: RecordsEvent): TailProgress {
  const unread = ranges.reduce((sum, r) => sum + Number(BigInt(r.to) - BigInt(r.from)), 0);
  const newest = records.toReversed().sort((a, b) => b.timestamp_ms - a.timestamp_ms);
  return {
    records: [...newest, ...old.records].slice(0, keptRecords),
    received: old.received + records.length,
    unread: old.unread + unread,
    firstUnread: new Map([...ranges.map((r) => [r.partition, r.from] as const), ...old.firstUnread]),
    lost: old.lost + skipped - unread,
  };
}
