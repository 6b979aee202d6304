//! A server that accepts the JWTs of one issuer, and rooms that admit only their members.

use std::fs;

use oprc_tests::jwt_issuer::{AUDIENCE, ISSUER, JwtIssuer, key_set};
use oprc_tests::{Class, Http, Kind, Object, Server, guests};

use crate::access::authorization::close;

/// The manifest of [`guests::private_room`]. It has only dotted keys, so that a test can add more.
pub(crate) const ROOM: &str = "readonly = ['has-member', 'notes', 'whoami']
workflows = ['whoami-later']
allow.methods = [
    'create', 'invite', 'kick', 'post', 'notes',
    'whoami', 'whoami-later', 'visit', 'resign', 'request-notes',
]
";

/// Lets users do more with the methods of [`ROOM`] than call them.
const MARKS: &str = "allow.asynchronous = ['create', 'invite', 'kick', 'post', 'notes', 'whoami']
allow.cancellable = ['post', 'whoami-later']
";

/// A server with authentication, and the issuer that it trusts.
pub(crate) struct App {
    pub(crate) server: Server,
    /// An administrator's client.
    pub(crate) root: Http,
    pub(crate) issuer: JwtIssuer,
}

impl App {
    pub(crate) async fn start(kind: Kind) -> Self {
        Self::launch(Server::prepare(kind), &[]).await
    }

    /// Starts a prepared server, with further arguments for its gateway.
    pub(crate) async fn launch(server: Server, more: &[&str]) -> Self {
        let issuer = JwtIssuer::new("a");
        let keys = server.scratch().join("jwks.json");
        fs::write(&keys, key_set(&[&issuer]).to_string()).unwrap();
        let args = [
            "--jwt-jwks",
            keys.to_str().unwrap(),
            "--jwt-issuer",
            ISSUER,
            "--jwt-audience",
            AUDIENCE,
            "--jwt-scopes-claim",
            "scope",
        ];
        let root = close(&server, &[&args, more].concat()).await;
        Self {
            server,
            root,
            issuer,
        }
    }

    /// The token of a signed-in user. It has no scope of oprc.
    pub(crate) fn token(&self, name: &str) -> String {
        self.issuer.token(name, "openid email")
    }

    /// A client with the token of this user.
    pub(crate) fn user(&self, name: &str) -> Http {
        self.root.with_key(&self.token(name))
    }

    /// Deploys a class of rooms with [`ROOM`], [`MARKS`] and `more`, for the administrator.
    pub(crate) async fn rooms(&self, more: &str) -> Class {
        let manifest = format!("{ROOM}{MARKS}{more}");
        Class::deploy(&self.root, "Room", guests::private_room(), &manifest).await
    }

    /// Lets a user create a room, and returns it with that user's client.
    pub(crate) async fn create(&self, rooms: &Class, id: &str, user: &str) -> Object {
        let room = rooms.through(&self.user(user)).object(id);
        room.method("create").send().await.expect(204);
        room
    }
}
