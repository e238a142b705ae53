import type { VNode } from "preact";
import { oneOf } from "../components/form";
import { Page, Tabs } from "../components/layout";
import { dashboards, Panels, useDashboard } from "../components/panel";
import { Text } from "../components/text";
import { href, withQuery } from "../router";

const ranges = { "5m": "5 min", "15m": "15 min", "60m": "1 hour" };

export function ChartsPage({ name, query }: { name?: string; query: URLSearchParams }): VNode {
  const dashboard = oneOf(dashboards, name, "overview");
  const range = oneOf(ranges, query.get("range"), "15m");
  const filters = { topic: query.get("topic") ?? undefined, group: query.get("group") ?? undefined };
  const resource = useDashboard(dashboard, { range_ms: parseInt(range) * 60_000, ...filters });
  const tabs = Object.entries(dashboards).map(([id, label]) => ({
    label,
    href: href(["charts", id], Object.fromEntries(query)),
  }));
  return (
    <Page
      title="Charts"
      actions={
        <>
          {Object.entries(filters).map(
            ([filter, value]) =>
              value && (
                <a key={filter} class="button" href={withQuery({ [filter]: undefined })} title="Remove this filter">
                  Only {filter} <Text>{value}</Text> ✕
                </a>
              ),
          )}
          <nav class="segmented" aria-label="Time range">
            {Object.entries(ranges).map(([id, label]) => (
              <a key={id} href={withQuery({ range: id })} aria-current={id === range ? "true" : undefined}>
                {label}
              </a>
            ))}
          </nav>
        </>
      }
    >
      <Tabs label="Dashboards" tabs={tabs} current={dashboards[dashboard]} />
      <Panels resource={resource} />
    </Page>
  );
}
