import type { VNode } from "preact";
import type { Topic } from "../../api/schema";
import { Card, Meter } from "../../components/layout";
import { Panels, useDashboard } from "../../components/panel";
import { bytes, money, plural } from "../../format";
import { href } from "../../router";

export function Usage({ topic }: { topic: Topic }): VNode {
  const charts = useDashboard("overview", {
    topic: topic.name,
    panel: ["producer-throughput", "consumer-throughput", "producer-latency"],
  });
  const s = topic.storage;
  const places = [
    { name: "Memory", size: s.memory_bytes, note: "The newest records, which consumers read without touching a disk." },
    {
      name: "Disk",
      size: s.disk_bytes,
      note: `In the local log of each replica. Of these, ${bytes(s.pending_upload_bytes)} await their upload.`,
    },
    { name: "Bucket", size: s.bucket_bytes, note: `The history, in ${plural(s.segments, "segment")}.` },
  ];
  const largest = Math.max(1, ...places.map((p) => p.size ?? 0));
  return (
    <>
      <Panels resource={charts} compact />
      <Card
        title="Where the bytes are"
        aside={<a href={href(["charts", "producer"], { topic: topic.name })}>More charts</a>}
      >
        <dl class="places">
          {places.map((place) => (
            <div key={place.name}>
              <dt>{place.name}</dt>
              <dd class="place-size">{bytes(place.size)}</dd>
              <dd>
                <Meter fraction={(place.size ?? 0) / largest} />
                <span class="muted small">{place.note}</span>
              </dd>
            </div>
          ))}
        </dl>
        <p class="card-foot muted small">
          Each figure counts one copy, and a record can be in all three places at once. At ${s.price_per_gb_month} per
          GB, the bucket costs {money(topic.monthly_cost)} per month for this topic, without requests and traffic.
        </p>
      </Card>
    </>
  );
}
