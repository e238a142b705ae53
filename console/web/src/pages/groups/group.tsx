import type { VNode } from "preact";
import { api, request } from "../../api/client";
import { useResource } from "../../api/resource";
import type { Group } from "../../api/schema";
import { Action } from "../../components/dialog";
import { Page, Stat, Stats } from "../../components/layout";
import { Panels, useDashboard } from "../../components/panel";
import { Loaded } from "../../components/states";
import { duration, perSecond, unknown } from "../../format";
import { href, navigate } from "../../router";
import { Blockers } from "../transactions/blockers";
import { lagAge, lagRecords, outlooks, StateBadge } from "./badges";
import { Members, Rebalances } from "./members";
import { Diagnosis, PartitionLags, UnknownLag } from "./partitions";
import { ResetOffsets } from "./reset";
import { DeletedGroup, UndoNotice } from "./undo";

export function GroupPage({ name }: { name: string }): VNode {
  const params = { path: { group: name } };
  const group = useResource([name], (signal) => api.GET("/groups/{group}", { params, signal }));
  const charts = useDashboard("consumer", { group: name, panel: ["lag-in-seconds", "lag-by-partition"] });
  const g = group.data;
  return (
    <Page
      title={name}
      parents={[{ label: "Groups", href: href(["groups"]) }]}
      badge={g && <StateBadge state={g.state} />}
      actions={
        <>
          {g?.actions.includes("reset") && g.partitions.length > 0 && <ResetOffsets group={g} onDone={group.reload} />}
          {g?.actions.includes("delete") && (
            <Action
              label="Delete group"
              confirmName={name}
              run={() => request((signal) => api.DELETE("/groups/{group}", { params, signal }))}
              onDone={() => navigate(href(["groups"]), "replace")}
            >
              <p>
                This deletes the group and its committed offsets. Its consumers must be stopped first. During the
                undelete window, you can undo the deletion on this page.
              </p>
            </Action>
          )}
        </>
      }
    >
      {g?.undoable && (
        <UndoNotice group={name} change={g.undoable} readOnly={!g.actions.includes("reset")} onDone={group.reload} />
      )}
      {group.error?.reason === "GROUP_NOT_FOUND" && <DeletedGroup group={name} onDone={group.reload} />}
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
