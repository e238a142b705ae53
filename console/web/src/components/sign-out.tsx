import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { api, request, sessionChanged, toApiError } from "../api/client";
import type { Session } from "../api/schema";
import { sentence } from "../format";
import { sessionTimeoutMs } from "../session";
import { Text } from "./text";

export interface SignOut {
  start: () => void;
  busy: boolean;
  /** The result of the last attempt, for as long as the session agrees with it. */
  outcome?: { node: string; error?: string };
}

export function useSignOut(session?: Session): SignOut {
  const [busy, setBusy] = useState(false);
  const [outcome, setOutcome] = useState<SignOut["outcome"]>();
  const signedIn = session?.signed_in;
  useEffect(() => {
    // A new login makes the outcome obsolete. The end of the session shows that a request without a response arrived.
    setOutcome((last) => (last && !signedIn ? { node: last.node } : undefined));
  }, [signedIn]);
  const start = (): void => {
    const node = session?.node_id ?? "";
    setBusy(true);
    setOutcome(undefined);
    void request((signal) => api.DELETE("/session", { signal }), AbortSignal.timeout(sessionTimeoutMs))
      .then(
        () => setOutcome({ node }),
        (cause: unknown) => setOutcome({ node, error: toApiError(cause).message }),
      )
      .finally(() => {
        setBusy(false);
        dispatchEvent(new Event(sessionChanged));
      });
  };
  return { start, busy, outcome };
}

/** SignOutNotice names the node, because only the node that has created a session knows it. */
export function SignOutNotice({ signOut: { outcome } }: { signOut: SignOut }): VNode | null {
  if (!outcome) return null;
  return outcome.error ? (
    <p class="notice bad" role="alert">
      <strong>Signing out failed, so you are still signed in.</strong> <Text>{sentence(outcome.error)}</Text>
    </p>
  ) : (
    <p class="notice" role="status">
      You have signed out of node <Text>{outcome.node}</Text>. Each node has its own sessions, so if you have signed in
      to other nodes, sign out there too.
    </p>
  );
}
