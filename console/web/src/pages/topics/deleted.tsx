import type { VNode } from "preact";
import { api } from "../../api/client";
import { useResource } from "../../api/resource";
import { Unchecked } from "../../components/states";
import { Text, Time } from "../../components/text";
import { href } from "../../router";
import { useCan } from "../../session";
import { RestoreTopic, shortId } from "./restore";

interface Props {
  name: string;
  /** Set if a live topic has the name, as when a producer has recreated it. */
  succeeded?: boolean;
}

/** DeletedTopic leads from a name to the restore of the last topic that had it. */
export function DeletedTopic(props: Props): VNode | null {
  if (useCan("describe_cluster")) return <FromTrash {...props} />;
  return props.succeeded ? null : (
    <p class="notice">An administrator can restore a topic for some time after its deletion.</p>
  );
}

function FromTrash({ name, succeeded }: Props): VNode | null {
  const params = { query: { name, limit: 1 } };
  const trash = useResource([params], (signal) => api.GET("/deleted-topics", { params, signal }), 0);
  const canRestore = useCan("alter_cluster");
  const topic = trash.data?.topics[0];
  if (!topic) return succeeded ? null : <Unchecked resource={trash} what="the deleted topics" />;
  const total = trash.data?.total ?? 1;
  return (
    <div class="notice">
      {succeeded ? "An earlier topic" : "The topic"} <code>{name}</code> ({shortId(topic)}) was deleted by{" "}
      <Text>{topic.deleted_by}</Text> at <Time ms={topic.deleted_ms} />. {canRestore ? "You" : "An administrator"} can
      restore it until <Time ms={topic.expires_ms} />.{" "}
      {total > 1 && <a href={href(["deleted-topics"], { name })}>See all {total} of this name.</a>}{" "}
      {canRestore && <RestoreTopic topic={topic} />}
    </div>
  );
}
