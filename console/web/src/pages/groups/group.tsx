import type { VNode } from "preact";
import { api } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Group } from "../../api/schema";
import { Page, Stat, Stats } from "../../components/layout";
import { Panels, useDashboard } from "../../components/panel";
import { Loaded } from "../../components/states";
import { duration, perSecond, unknown } from "../../format";
import { href } from "../../router";
import { Blockers } from "../transactions/blockers";
import { lagAge, lagRecords, outlooks, StateBadge } from "./badges";
import { DeleteGroup } from "./delete";
import { Members, Rebalances } from "./members";
import { Diagnosis, PartitionLags, UnknownLag } from "./partitions";
import { ResetOffsets } from "./reset";
import { UndoNotice } from "./undo";

export function GroupPage({ name }: { name: string }): VNode {
  const params = { path: { group: name } };
  const group = useResource([name], (signal) => api.GET("/groups/{group}", { params, signal }));
  const charts = useDashboard("consumer", { group: name, panel: ["lag-in-seconds", "lag-by-partition"] });
  const g = group.data;
  return (
    <Page
      title={name}
      parents={[{ label: "Groups", href: href(["groups"]) }]}
      reloading={group.reloading}
      badge={g && <StateBadge state={g.state} />}
      actions={
        <>
          {g?.actions.includes("reset") && g.partitions.length > 0 && <ResetOffsets group={g} onDone={group.reload} />}
          {g?.actions.includes("delete") && <DeleteGroup group={g} />}
        </>
      }
    >
      {(g?.undoable ?? group.error?.reason === "GROUP_NOT_FOUND") && <UndoNotice group={name} onDone={group.reload} />}
      <Loaded resource={group}>
        {(g) => (
          <>
            <div class="card">
              <Stats>
                <Stat label="Lag in time" note="Age of the oldest unread record">
                  {lagAge(g)}
                </Stat>
                <Stat label="Lag in records">{lagRecords(g)}</Stat>
                <Stat label="Written">{perSecond(g.produce_rate)}</Stat>
                <Stat label="Read" note="By committed offsets">
                  {perSecond(g.consume_rate)}
                </Stat>
                <Stat label="Catches up" note={g.outlook === "caught_up" ? undefined : outlooks[g.outlook][1]}>
                  {catchUp(g)}
                </Stat>
              </Stats>
              <UnknownLag group={g} />
              <Blockers topics={g.partitions.map((p) => p.topic)} group={g.name} />
              <Diagnosis group={g} />
            </div>
            <PartitionLags group={g} />
            {charts.error?.reason !== "PERMISSION_DENIED" && <Panels resource={charts} compact />}
            <Members group={g} />
            <Rebalances group={g} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function catchUp(g: Group): string {
  if (g.outlook === "caught_up") return "Caught up";
  if (g.catch_up_seconds !== undefined) return `In ${duration(Math.ceil(g.catch_up_seconds))}`;
  return ["unknown", "no_commit", "catching_up"].includes(g.outlook) ? unknown : "Not at this rate";
}
