import type { Queue } from "../../api/schema";

/** queueParams addresses a change to a queue, so that the node rejects it if the queue has been changed or replaced. */
export function queueParams(queue: Queue): { path: { queue: string }; query: { if_revision: string } } {
  return { path: { queue: queue.name }, query: { if_revision: queue.revision } };
}
