import { useLive } from "oprc-client/react";
import { StrictMode, useSyncExternalStore } from "react";
import { createRoot } from "react-dom/client";
import { AuthProvider, useAuth } from "react-oidc-context";

import { app, users } from "./app";
import { BoardPage } from "./board";
import { Avatar, Failures, TextForm } from "./controls";
import { explain } from "./failure";

function Page() {
  const auth = useAuth();
  if (auth.user && auth.isAuthenticated) return <Workspace me={auth.user.profile.sub} />;
  if (auth.isLoading) return null;

  const signIn = () => auth.signinRedirect({ prompt: "login", state: location.hash });
  return (
    <main className="notice">
      <h1 className="logo">Board</h1>
      <p>{auth.error?.message ?? "Plan with your team, and see each change as it happens."}</p>
      <button className="primary" onClick={signIn}>
        Sign in
      </button>
    </main>
  );
}

function Workspace({ me }: { me: string }) {
  const { data: boards, error } = useLive(app.Board.mine);
  const openId = useSyncExternalStore(onHashChange, () => location.hash.slice(1));

  async function create(title: string) {
    const id = crypto.randomUUID();
    await app.Board(id).create(title);
    location.hash = id;
  }

  async function signOut() {
    await users.removeUser();
    location.assign("/");
  }

  return (
    <div className="workspace">
      <nav>
        <strong className="logo">Board</strong>
        {boards?.map(({ id, title }) => (
          <a key={id} href={`#${id}`} aria-current={id === openId}>
            {title}
          </a>
        ))}
        <TextForm label="New board" onSubmit={create} />
        <footer>
          <Avatar user={me} /> {me}
          <button onClick={signOut}>Sign out</button>
        </footer>
      </nav>
      {boards?.some(({ id }) => id === openId) ? (
        <BoardPage key={openId} board={app.Board(openId)} me={me} />
      ) : (
        <main className="notice">{boards ? "Choose a board, or create one." : explain(error)}</main>
      )}
      <Failures />
    </div>
  );
}

function onHashChange(listener: () => void) {
  addEventListener("hashchange", listener);
  return () => removeEventListener("hashchange", listener);
}

createRoot(document.getElementById("root")!).render(
  <StrictMode>
    <AuthProvider
      userManager={users}
      onSigninCallback={(user) => history.replaceState(null, "", `/${user?.state ?? ""}`)}
    >
      <Page />
    </AuthProvider>
  </StrictMode>,
);
