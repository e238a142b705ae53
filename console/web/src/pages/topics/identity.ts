import { createContext } from "preact";
import type { Topic } from "../../api/schema";

export type TopicIdentity = Pick<Topic, "name" | "uuid">;

/** ShownTopic is the topic of the page, for the forms that otherwise know only its name. */
export const ShownTopic = createContext<TopicIdentity | undefined>(undefined);

/** topicParams addresses a change to a topic, so that the node rejects it if another topic has taken the name. */
export function topicParams(topic: TopicIdentity): { path: { topic: string }; query: { if_id: string } } {
  return { path: { topic: topic.name }, query: { if_id: topic.uuid } };
}
