import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, request } from "../../api/client";
import type { Queue, RedriveResult } from "../../api/schema";
import { ActionForm, DialogButton, focusOnMount } from "../../components/dialog";
import { plural } from "../../format";
import { queueParams } from "./identity";

export function Redrive({ queue, onDone }: { queue: Queue; onDone: () => void }): VNode {
  return (
    <DialogButton label="Redrive" disabled={queue.dead_letters === 0 ? "No dead letters are waiting" : undefined}>
      {(close) => <Steps queue={queue} onClose={close} onDone={onDone} />}
    </DialogButton>
  );
}

function Progress({ total, skip }: { total: RedriveResult; skip: boolean }): VNode {
  return (
    <p role="status">
      {plural(total.requeued, "record")} will be delivered again.{" "}
      {total.copied > 0 && `This includes ${plural(total.copied, "copy from a letter", "copies from letters")}. `}
      {total.deleted > 0 && (
        <strong>
          {plural(total.deleted, "job")} cannot be delivered, because neither the original nor a copy exists.{" "}
        </strong>
      )}
      {total.skipped > 0 &&
        `Skipped ${plural(total.skipped, skip ? "duplicate or undeliverable letter" : "duplicate letter")}.`}
    </p>
  );
}

/** Steps keeps the cursor after a failure, so that a retry does not extend the redrive to newer letters. */
function Steps({ queue, onClose, onDone }: { queue: Queue; onClose: () => void; onDone: () => void }): VNode {
  const [total, setTotal] = useState<RedriveResult>();
  const [skip, setSkip] = useState(false);
  const [incomplete, setIncomplete] = useState(false);
  const run = async (): Promise<void> => {
    const params = queueParams(queue);
    let sum: RedriveResult = total ?? { requeued: 0, skipped: 0, deleted: 0, copied: 0 };
    do {
      const body = { cursor: sum.next_cursor, skip_undeliverable: skip, allow_incomplete: incomplete };
      const page = await request((signal) => api.POST("/queues/{queue}/redrive", { params, body, signal }));
      sum = {
        ...page,
        requeued: sum.requeued + page.requeued,
        skipped: sum.skipped + page.skipped,
        deleted: sum.deleted + page.deleted,
        copied: sum.copied + page.copied,
      };
      setTotal(sum);
    } while (sum.next_cursor);
    onDone();
  };
  if (total && !total.next_cursor) {
    return (
      <div class="form">
        <Progress total={total} skip={skip} />
        <div class="actions">
          <button class="primary" ref={focusOnMount} onClick={onClose}>
            Done
          </button>
        </div>
      </div>
    );
  }
  const waiting =
    queue.dead_letters === undefined ? "an unknown number of letters" : plural(queue.dead_letters, "letter");
  return (
    <ActionForm submitLabel={total ? "Continue" : "Redrive"} onSubmit={run} onCancel={onClose}>
      <p>
        The queue has <strong>{waiting}</strong> that it has not redriven.
      </p>
      <p>
        The queue delivers the jobs of its own letters again, with new delivery counts. If an original is gone, or a due
        time or the order of a key requires it, a copy is written to the topic, where other queues skip it but consumer
        groups see it.
      </p>
      <label class="checkbox">
        <input type="checkbox" checked={skip} onChange={(e) => setSkip(e.currentTarget.checked)} /> Skip undeliverable
        letters, so that no later redrive covers them
      </label>
      <label class="checkbox">
        <input type="checkbox" checked={incomplete} onChange={(e) => setIncomplete(e.currentTarget.checked)} /> Deliver
        a job even if its due time is malformed, or its copy lacks the headers
      </label>
      {total && <Progress total={total} skip={skip} />}
    </ActionForm>
  );
}
