import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, request } from "../../api/client";
import type { MirrorEffect, MirrorPromotion, MirrorResumption, MirrorTopic } from "../../api/schema";
import { ActionForm, DialogButton, focusOnMount } from "../../components/dialog";
import { Checkbox, Input, type Values } from "../../components/form";
import { Table, type Column } from "../../components/table";
import { Text } from "../../components/text";
import { count, plural } from "../../format";
import { NoticeTable } from "./tables";

const changes = {
  pause: {
    label: "Pause",
    effect:
      "The topics stay readable, and a promotion in progress is canceled. Resume them before the source deletes records that were not copied.",
  },
  resume: {
    label: "Resume",
    effect: "Copying continues where it stopped. A topic stops again if its fault persists.",
  },
  promote: {
    label: "Promote",
    effect:
      "Stop the producers at the source first. Once the copy is complete, the topics become writable here and are never copied again. This cannot be undone.",
  },
};

const columns: Column<MirrorTopic>[] = [
  { title: "Topic", cell: (t) => <Text>{t.name}</Text> },
  { title: "Partitions", kind: "number", secondary: true, cell: (t) => count(t.partition_count) },
  { title: "Lag in records", kind: "number", cell: (t) => count(t.progress.lag_records) },
];

type Change = MirrorResumption & MirrorPromotion;

interface Props {
  mirror: string;
  id?: string;
  change: keyof typeof changes;
  /** Offers to resume with a loss, which only a topic with a fault can need. */
  offerSkip?: boolean;
  disabled?: string;
  onDone: () => void;
}

export function ChangeMirror(props: Props): VNode {
  const { label } = changes[props.change];
  return (
    <DialogButton label={label} title={`${label} ${props.mirror}`} disabled={props.disabled}>
      {(close) => <Steps {...props} onClose={close} />}
    </DialogButton>
  );
}

/** Steps first requests a dry run, and then repeats the same request without it. */
function Steps({ mirror, id, change, offerSkip, onDone, onClose }: Props & { onClose: () => void }): VNode {
  const { label, effect } = changes[change];
  const [plan, setPlan] = useState<MirrorEffect & { body: Change }>();
  const params = { path: { mirror }, query: { if_id: id } };
  const send = (body: Change): Promise<MirrorEffect> =>
    request((signal) => api.POST(`/mirrors/{mirror}/${change}`, { params, body, signal }));

  if (!plan) {
    const preview = async (values: Values): Promise<void> => {
      const patterns = values.text("topics");
      const topics = patterns ? patterns.split(/\s+/).map(expandWildcards) : undefined;
      const body = {
        topics,
        skip: values.checked("skip") || undefined,
        accept_incomplete: values.checked("accept-incomplete") || undefined,
      };
      setPlan({ ...(await send({ ...body, dry_run: true })), body });
    };
    return (
      <ActionForm key="choose" submitLabel="Show the dry run" onSubmit={preview} onCancel={onClose}>
        <p>{effect}</p>
        <Input
          label="Topics"
          name="topics"
          placeholder="All"
          hint="Regular expressions such as orders.*, separated by spaces. Leave it empty for the whole mirror."
        />
        {offerSkip && <Checkbox label="Skip the records that the source has deleted (--skip)" name="skip" />}
        {change === "promote" && (
          <Checkbox label="Promote even if the copy is incomplete (--accept-incomplete)" name="accept-incomplete" />
        )}
      </ActionForm>
    );
  }

  const apply = async (): Promise<void> => {
    await send(plan.body);
    onClose();
    onDone();
  };
  return (
    <ActionForm key="apply" submitLabel={label} confirmName={mirror} onSubmit={apply} onCancel={onClose}>
      <p tabIndex={-1} ref={focusOnMount}>
        Nothing has changed yet. This would {change} {!plan.body.topics && "the whole mirror, which affects "}
        {plural(plan.topics.length, "topic")}.
      </p>
      {plan.topics.length > 0 && (
        <div class="plan">
          <Table label="Affected topics" columns={columns} rows={plan.topics} rowKey={(t) => t.name} initialRows={50} />
        </div>
      )}
      {plan.notices.length > 0 && (
        <div class="plan">
          <NoticeTable label="Warnings" notices={plan.notices} />
        </div>
      )}
      {change === "promote" && <p class="notice warning">{effect}</p>}
      {change === "promote" && plan.notices.some((n) => n.incomplete) && (
        <p class="notice bad">
          {plan.body.accept_incomplete || plan.notices.every((n) => !n.incomplete || n.lossless)
            ? "This cluster will lack what the incomplete notices name."
            : "The incomplete notices block the promotion. Fix their causes, or start again and accept them."}
        </p>
      )}
      {plan.body.skip && <p class="notice warning">The copy will permanently lack the skipped records.</p>}
    </ActionForm>
  );
}

/** Reads `orders*` as `orders.*`, as the command line does. */
function expandWildcards(pattern: string): string {
  return /^[\w.*-]+$/.test(pattern) ? pattern.replace(/\.?\*+/g, ".*") : pattern;
}
