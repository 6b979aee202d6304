//! Tells the builders of a project how long `oprc dev` runs.
//!
//! A build command can leave a process behind that makes the next build faster. `OPRC_DEV_SESSION`
//! is the path of a socket to which that process connects, and it ends when the connection closes.
//! The system closes it even if `oprc dev` is killed. The folder of the socket is private, and the
//! builder can keep its own socket there.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixListener;
use std::path::PathBuf;

use tempfile::TempDir;

const SOCKET_NAME: &str = "session";

/// The socket and its folder. Dropping it ends the builders.
pub(crate) struct DevSession {
    /// Its connections carry no data, so they stay in its backlog.
    _listener: UnixListener,
    dir: TempDir,
}

impl DevSession {
    /// # Errors
    /// The temporary directory is not writable, or its path is too long for a socket.
    pub(crate) fn begin() -> io::Result<Self> {
        let dir = tempfile::Builder::new()
            .prefix("oprc-dev-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir()?;
        Ok(Self {
            _listener: UnixListener::bind(dir.path().join(SOCKET_NAME))?,
            dir,
        })
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.dir.path().join(SOCKET_NAME)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::io::Read as _;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn connection_lasts_as_long_as_the_session() {
        let session = DevSession::begin().unwrap();
        let socket = session.socket();
        let mut builder = UnixStream::connect(&socket).unwrap();
        builder.set_nonblocking(true).unwrap();
        let error = builder.read(&mut [0]).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::WouldBlock);

        drop(session);
        builder.set_nonblocking(false).unwrap();
        assert_eq!(builder.read(&mut [0]).unwrap_or(0), 0);
        assert!(!socket.parent().unwrap().exists());
    }
}
