import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { Session } from "./api/schema";

/** This is shorter than the timeout of other requests, so that a frozen node is noticed early. */
export const sessionTimeoutMs = 8000;

export const SessionContext = createContext<Session | undefined>(undefined);

/** useSession returns the viewer's identity. Pages are rendered only after it has loaded. */
export function useSession(): Session {
  const session = useContext(SessionContext);
  if (!session) throw new Error("useSession was called outside the application");
  return session;
}

/** useCan reports whether the viewer has a cluster-wide permission. The node checks it again for each request. */
export function useCan(action: Session["actions"][number]): boolean {
  return useSession().actions.includes(action);
}

/** useRestricted reports whether ACLs may hide items, so that an empty list does not prove that there are none. */
export function useRestricted(): boolean {
  const session = useSession();
  return session.security_mode === "enforce" && !session.admin;
}
