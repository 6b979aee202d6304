import { pendingCalls } from "oprc-client";
import { useLiveList } from "oprc-client/react";
import { StrictMode, useState, useSyncExternalStore } from "react";
import { createRoot } from "react-dom/client";
import { AuthProvider, useAuth } from "react-oidc-context";

import { app, users } from "./app";
import { BoardPage } from "./board";
import { Avatar, TextForm } from "./controls";
import { explain } from "./failure";
import { Notices } from "./notices";

const BOARDS_PER_PAGE = 50;

function Page() {
  const auth = useAuth();
  // The workspace stays when the token expires, because it may have unsaved changes.
  const me = auth.user?.profile.sub;
  if (me) return <Workspace key={me} me={me} />;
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
  const openId = useSyncExternalStore(onHashChange, () => location.hash.slice(1));

  async function create(title: string) {
    const id = crypto.randomUUID();
    await app.Board(id).create(title);
    location.hash = id;
  }

  async function signOut() {
    const unsaved = pendingCalls(app);
    if (unsaved.length > 0 && !confirm("Sign out, and lose the unsaved changes?")) return;
    for (const call of unsaved) call.discard();
    await users.removeUser();
    location.assign("/");
  }

  return (
    <div className="workspace">
      <nav>
        <strong className="logo">Board</strong>
        <BoardList openId={openId} />
        <TextForm label="New board" onSubmit={create} />
        <footer>
          <Avatar user={me} /> {me}
          <button onClick={signOut}>Sign out</button>
        </footer>
      </nav>
      {openId ? (
        <BoardPage key={openId} id={openId} me={me} />
      ) : (
        <main className="notice">Choose a board, or create one.</main>
      )}
      <Notices />
    </div>
  );
}

function BoardList({ openId }: { openId: string }) {
  const [search, setSearch] = useState("");
  const { items, hasMore, loadMore, error, loadError } = useLiveList(
    app.Board.mine,
    BOARDS_PER_PAGE,
    search,
  );

  return (
    <>
      <input
        type="search"
        aria-label="Find a board"
        placeholder="Find a board"
        maxLength={64}
        onChange={({ target }) => setSearch(target.value)}
      />
      <div className="boards">
        {items.map(({ id, title }) => (
          <a key={id} href={`#${id}`} aria-current={id === openId}>
            {title}
          </a>
        ))}
        {hasMore && <button onClick={loadMore}>Show more</button>}
        {explain(error ?? loadError)}
      </div>
    </>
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
