import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import type uPlot from "uplot";
import { api } from "../api/client";
import { useResource, type Resource } from "../api/resource";
import type { Dashboard, Panel } from "../api/schema";
import * as format from "../format";
import { Plot, seriesColors } from "./plot";
import { Incomplete, Loaded } from "./states";
import { Text } from "./text";

export const dashboards = {
  overview: "Overview",
  producer: "Producers",
  consumer: "Consumers",
  storage: "Storage",
  cache: "Cache",
};

export const defaultRangeMs = 15 * 60_000;

interface Selection {
  range_ms?: number;
  topic?: string;
  group?: string;
  /** The ids of the panels, if not all are wanted. */
  panel?: string[];
}

export function useDashboard(dashboard: keyof typeof dashboards, selection: Selection): Resource<Dashboard> {
  const query = { range_ms: defaultRangeMs, ...selection };
  return useResource([dashboard, query], (signal) =>
    api.GET("/charts/{dashboard}", { params: { path: { dashboard }, query }, signal }),
  );
}

const formats: Record<Panel["unit"], (value: number | null | undefined) => string> = {
  count: format.approximate,
  records_per_second: format.perSecond,
  per_second: format.perSecond,
  per_minute: (n) => (typeof n === "number" ? `${format.approximate(n)}/min` : format.unknown),
  bytes: format.bytes,
  bytes_per_second: format.bytesPerSecond,
  seconds: format.duration,
  ratio: format.percent,
};

const byteSteps = Array.from({ length: 60 }, (_, i) => 2 ** i);
const secondSteps = [
  ...[1e-4, 1e-3, 0.01, 0.1, 1].flatMap((n) => [n, 2 * n, 5 * n]),
  ...[1, 60].flatMap((n) => [10 * n, 30 * n, 60 * n, 120 * n, 300 * n]),
  ...[0.5, 1, 2, 10, 100, 1000, 10_000].map((days) => days * 86_400),
];
const increments: Partial<Record<Panel["unit"], number[]>> = {
  bytes: byteSteps,
  bytes_per_second: byteSteps,
  seconds: secondSteps,
};

/** A young cluster's charts start at its first sample, but span at least this many points. */
const minPoints = 12;

/** Panels shows the panels of a dashboard in a grid. Compact panels are lower, and omit their descriptions. */
export function Panels({ resource, compact }: { resource: Resource<Dashboard>; compact?: boolean }): VNode {
  return (
    <Loaded resource={resource}>
      {(dashboard) => (
        <>
          <Incomplete nodes={dashboard.missing_nodes} />
          {(["value", "graph"] as const).map((kind) => (
            <div key={kind} class={`panels ${kind === "value" || compact ? "compact" : ""}`}>
              {dashboard.panels
                .filter((p) => p.kind === kind)
                .map((p) => (
                  <PanelCard key={p.id} dashboard={dashboard} panel={p} compact={compact} />
                ))}
            </div>
          ))}
          <LateNodes dashboard={dashboard} />
        </>
      )}
    </Loaded>
  );
}

function LateNodes({ dashboard }: { dashboard: Dashboard }): VNode | null {
  if (dashboard.late_nodes.length === 0) return null;
  const nodes = dashboard.late_nodes.map((n) => `${n.node} at ${format.recent(n.since_ms)}`);
  return (
    <p class="muted small">
      <Text>{`The charts include a node only since it started: ${format.list(nodes)}.`}</Text>
    </p>
  );
}

function plotData(dashboard: Dashboard, panel: Panel): uPlot.AlignedData {
  const starts = dashboard.panels.flatMap((p) => p.series.map((s) => s.values.findIndex((v) => v !== null)));
  const first = Math.max(0, Math.min(dashboard.points - minPoints, ...starts.filter((i) => i >= 0)));
  const times = Array.from({ length: dashboard.points }, (_, i) => (dashboard.start_ms + i * dashboard.step_ms) / 1000);
  return [times.slice(first), ...panel.series.map((s) => s.values.slice(first))];
}

function PanelCard({ dashboard, panel, compact }: { dashboard: Dashboard; panel: Panel; compact?: boolean }): VNode {
  const [hover, setHover] = useState<number>();
  const data = useMemo(() => plotData(dashboard, panel), [dashboard, panel]);
  const show = formats[panel.unit];
  const hasData = panel.series.some((s) => s.values.some((v) => v !== null));
  const hoverTime = hover === undefined ? undefined : data[0][hover];
  const valueOf = (i: number): string => {
    const values = panel.series[i]?.values ?? [];
    if (hover !== undefined) return show(data[i + 1]?.[hover]);
    return show(panel.kind === "value" ? values.findLast((v) => v !== null) : values.at(-1));
  };
  return (
    <section class={`card panel ${panel.kind}`}>
      <div class="card-head">
        <h2 title={compact ? panel.description : undefined}>
          {panel.title}
          {!panel.filtered && dashboard.panels.some((p) => p.filtered) && (
            <span class="muted small"> (not filtered)</span>
          )}
        </h2>
        {hoverTime !== undefined && <span class="muted small">{format.clock(hoverTime * 1000)}</span>}
      </div>
      {!hasData && <p class="panel-empty muted">{panel.empty_text || "Waiting for the first samples"}</p>}
      {hasData && panel.kind === "graph" && (
        <Plot
          data={data}
          format={show}
          increments={increments[panel.unit]}
          height={compact ? 124 : 170}
          label={`Chart of ${panel.title}. The list that follows has the current values.`}
          onHover={setHover}
        />
      )}
      {hasData && (
        <ul class="legend">
          {panel.series.map((s, i) => (
            <li key={s.name}>
              {panel.kind === "graph" && (
                <span class="swatch" style={{ background: `var(--series-${i % seriesColors})` }} />
              )}
              <Text>{s.name}</Text> <strong>{valueOf(i)}</strong>
            </li>
          ))}
        </ul>
      )}
      {panel.note && (
        <p class="notice small">
          <Text>{panel.note}</Text>
        </p>
      )}
      {!compact && (
        <details>
          <summary>What this shows</summary>
          <p>{panel.description}</p>
        </details>
      )}
    </section>
  );
}
