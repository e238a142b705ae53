import type { VNode } from "preact";
import type { SubjectSummary, VersionHeader } from "../../api/schema";
import { Text } from "../../components/text";
import { href, type Query } from "../../router";

export const languages: Record<VersionHeader["type"], string> = {
  AVRO: "Avro",
  PROTOBUF: "Protobuf",
  JSON: "JSON Schema",
};

export const levels: Record<SubjectSummary["compatibility"], string> = {
  BACKWARD: "Backward",
  BACKWARD_TRANSITIVE: "Backward transitive",
  FORWARD: "Forward",
  FORWARD_TRANSITIVE: "Forward transitive",
  FULL: "Full",
  FULL_TRANSITIVE: "Full transitive",
  NONE: "None",
};

export const levelMeanings: typeof levels = {
  BACKWARD: "A new version must read the data of the latest one.",
  BACKWARD_TRANSITIVE: "A new version must read the data of all earlier ones.",
  FORWARD: "The latest version must read the data of a new one.",
  FORWARD_TRANSITIVE: "All earlier versions must read the data of a new one.",
  FULL: "A new version and the latest one must read each other's data.",
  FULL_TRANSITIVE: "A new version and all earlier ones must read each other's data.",
  NONE: "New versions are not checked.",
};

export const modes: Record<SubjectSummary["mode"], string> = {
  READWRITE: "Read-write",
  READONLY: "Read-only",
  READONLY_OVERRIDE: "Read-only override",
  IMPORT: "Import",
};

/** The name is a query parameter, because a browser would rewrite a path segment such as "..". */
export const subjectHref = (name: string, query: Query = {}): string =>
  href(["schemas", "subject"], { name, ...query });

export function SubjectLink({ subject, version }: { subject: string; version?: number }): VNode {
  return (
    <a href={subjectHref(subject, { version })}>
      <Text>{subject}</Text>
      {version !== undefined && `, version ${version}`}
    </a>
  );
}
