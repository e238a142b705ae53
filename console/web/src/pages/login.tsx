import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api, request } from "../api/client";
import { Field, Form, type Values } from "../components/form";
import { useTitle } from "../components/layout";
import { navigate } from "../router";
import { useSession } from "../session";

/** LoginPage exchanges a credential for a cookie that scripts cannot read. The credential itself is not kept. */
export function LoginPage({ onSignIn, next }: { onSignIn: () => void; next?: string }): VNode {
  useTitle("Sign in");
  const session = useSession();
  const [withPassword, setWithPassword] = useState(false);
  const signIn = async (values: Values): Promise<void> => {
    const body = withPassword
      ? { user: values.text("user"), password: values.raw("password") }
      : { token: values.text("token") };
    await request((signal) => api.POST("/session", { body, signal }));
    if (!(await request((signal) => api.GET("/session", { signal }))).signed_in) {
      throw new Error(
        "the credentials are valid, but the session was lost. Allow cookies for this site. A proxy must use HTTPS, and keep each browser on one node",
      );
    }
    onSignIn();
    if (next) navigate(next, "replace");
  };
  return (
    <section class="card login">
      <h1>Sign in</h1>
      <Form
        key={withPassword}
        onSubmit={signIn}
        footer={(busy) => (
          <>
            {/* Behind a proxy, only the browser knows whether the password would travel unencrypted. */}
            {session.password_login && isSecureContext && (
              <button type="button" class="quiet" onClick={() => setWithPassword(!withPassword)}>
                {withPassword ? "Use a token" : "Use a password"}
              </button>
            )}
            <button type="submit" class="primary" disabled={busy}>
              Sign in
            </button>
          </>
        )}
      >
        {withPassword ? (
          <>
            <Field label="User">
              {(link) => <input {...link} type="text" name="user" autocomplete="username" required />}
            </Field>
            <Field label="Password">
              {(link) => <input {...link} type="password" name="password" autocomplete="current-password" required />}
            </Field>
          </>
        ) : (
          <Field label="Token" hint="An administrator creates one with: streamhouse token create USER">
            {(link) => <input {...link} type="password" name="token" autocomplete="off" required />}
          </Field>
        )}
      </Form>
    </section>
  );
}
