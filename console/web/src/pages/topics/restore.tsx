import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, ApiError, request } from "../../api/client";
import { pageOutdated } from "../../api/resource";
import type { DeletedTopic, RestoredTopic, TopicUndelete } from "../../api/schema";
import { ActionForm, DialogButton, focusOnMount } from "../../components/dialog";
import { Checkbox, Input, TextArea, type Values } from "../../components/form";
import { Text, Time } from "../../components/text";
import { bytes, list, plural } from "../../format";
import { href, navigate } from "../../router";

/** shortId returns the part of a topic's UUID that the command line shows too. */
export function shortId(topic: { uuid: string }): string {
  return topic.uuid.slice(0, 8);
}

export function RestoreTopic({ topic, look }: { topic: DeletedTopic; look?: "quiet" }): VNode {
  return (
    <DialogButton label="Restore" title={`Restore ${topic.name} (${shortId(topic)})`} look={look}>
      {(close) => <Steps topic={topic} onClose={close} />}
    </DialogButton>
  );
}

async function undelete(topic: DeletedTopic, options: TopicUndelete, replacedId?: string): Promise<RestoredTopic> {
  const params = { path: { topic: topic.name }, query: { if_id: replacedId } };
  const body = { ...options, id: topic.uuid };
  try {
    return await request((signal) => api.POST("/topics/{topic}/undelete", { params, body, signal }));
  } catch (cause) {
    // The node's message suggests flags of the command line.
    if (!(cause instanceof ApiError) || cause.reason !== "TOPIC_EXISTS") throw cause;
    throw new ApiError(cause.reason, "another topic has this name now; choose another name, or replace that topic");
  }
}

/** Steps always shows a plan first, because retention can delete the restored records immediately. */
function Steps({ topic, onClose }: { topic: DeletedTopic; onClose: () => void }): VNode {
  const [options, setOptions] = useState<TopicUndelete>({ new_name: topic.name });
  const [configs, setConfigs] = useState("");
  const [plan, setPlan] = useState<RestoredTopic>();

  if (!plan) {
    const preview = async (values: Values): Promise<void> => {
      const chosen = {
        new_name: values.text("name"),
        replace: values.checked("replace"),
        configs: Object.fromEntries(values.pairs("configs")),
      };
      const result = await undelete(topic, { ...chosen, dry_run: true });
      setOptions(chosen);
      setConfigs(values.raw("configs"));
      setPlan(result);
    };
    return (
      <ActionForm key="choose" submitLabel="Show the plan" onSubmit={preview} onCancel={onClose}>
        <Input label="Restore as" name="name" initial={options.new_name} required />
        <Checkbox label="Replace the topic that has this name now" name="replace" initial={options.replace} />
        <TextArea
          label="Configs to change"
          name="configs"
          rows={2}
          initial={configs}
          hint="Optional. One on each line, such as retention.ms=30d."
        />
      </ActionForm>
    );
  }

  const destructive = plan.replaced !== undefined || plan.expiring_offsets > 0;
  const restore = async (): Promise<void> => {
    // A topic that has taken the name since the plan must not be replaced unseen.
    const planned = { ...options, replace: plan.replaced !== undefined, confirm: destructive };
    const restored = await undelete(topic, planned, plan.replaced?.uuid);
    onClose();
    navigate(href(["topics", restored.name]));
    dispatchEvent(new Event(pageOutdated)); // The viewer may already have been on that page.
  };
  return (
    <ActionForm
      key="restore"
      submitLabel="Restore"
      confirmName={destructive ? plan.name : undefined}
      onSubmit={restore}
      onCancel={onClose}
    >
      <Plan plan={plan} />
      <p>
        <button type="button" onClick={() => setPlan(undefined)}>
          Change the options
        </button>
      </p>
    </ActionForm>
  );
}

/** maxNames limits the names in a sentence of the plan. */
const maxNames = 10;

function Names({ noun, names }: { noun: string; names: string[] }): VNode {
  const more = names.length > maxNames ? [`${names.length - maxNames} more`] : [];
  return (
    <>
      {names.length === 1 ? noun : `${noun}s`} <Text>{list([...names.slice(0, maxNames), ...more])}</Text>
    </>
  );
}

function Plan({ plan }: { plan: RestoredTopic }): VNode {
  const { topic, replaced } = plan;
  return (
    <>
      <p tabIndex={-1} ref={focusOnMount}>
        Nothing has changed yet. The topic returns as <code>{plan.name}</code>, with{" "}
        {plural(topic.partitions, "partition")}
        {topic.size_bytes !== undefined && ` and ${bytes(topic.size_bytes)}`}.
      </p>
      {plan.groups.length > 0 && (
        <p>
          The offsets of the <Names noun="group" names={plan.groups} /> return with it.
        </p>
      )}
      {plan.groups_incomplete && <p>Some consumer groups could not be checked. Their offsets return too.</p>}
      {plan.queues.length > 0 && (
        <p>
          It is consumed again by the <Names noun="queue" names={plan.queues} />. Jobs that were accepted shortly before
          the deletion may run again.
        </p>
      )}
      {replaced && (
        <p class="notice warning">
          The current <code>{plan.name}</code>, with {plural(replaced.partitions, "partition")}
          {replaced.offsets !== undefined && ` and ${plural(replaced.offsets, "offset")}`}, is deleted
          {replaced.expires_ms === undefined ? (
            " permanently"
          ) : (
            <>
              . It can be restored until <Time ms={replaced.expires_ms} />
            </>
          )}
          .
        </p>
      )}
      {plan.expiring_offsets > 0 && (
        <p class="notice bad">
          Retention then deletes {plural(plan.expiring_offsets, "offset")} permanently. To keep them, raise retention.ms
          or retention.bytes in the options.
        </p>
      )}
      {plan.missing_subjects.length > 0 && (
        <p class="notice warning">
          Schema validation lacks the <Names noun="subject" names={plan.missing_subjects} />. Register the schemas
          before you write to the topic.
        </p>
      )}
    </>
  );
}
