//! Authentication of the gateway that this process runs, from its flags.

use std::fs::OpenOptions;
use std::io::{ErrorKind, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use oprc_gateway::{Access, TlsFiles};
use oprc_types::access::Token;
use oprc_types::rate_limits::RateLimits;

use super::jwt::JwtArgs;
use super::secret_file;
use crate::failure::{Failure, Result, during};

/// File with the root token in the data directory of `oprc up`.
const ROOT_KEY: &str = "root-key";

/// Authentication of a gateway's clients.
#[derive(Debug, Args)]
#[command(next_help_heading = "Authentication")]
pub(crate) struct AccessArgs {
    /// Require an API key or a JWT with each request; `oprc key` manages the keys
    #[arg(long)]
    pub(crate) auth: bool,
    /// File with the root token, which allows everything
    ///
    /// You need the root token to create the first API keys. `oprc key token` prints a new token.
    /// Only the file's owner may have access to the file. With `oprc up` the default is the file
    /// root-key in the data directory, which is created at the first start.
    #[arg(long, value_name = "FILE")]
    pub(crate) root_key_file: Option<PathBuf>,
    /// Serve other machines without --auth
    #[arg(long)]
    pub(crate) allow_anonymous: bool,
    #[command(flatten)]
    pub(crate) jwt: JwtArgs,
}

/// TLS of a gateway.
#[derive(Debug, Args)]
#[command(next_help_heading = "TLS")]
#[allow(clippy::struct_field_names, reason = "named after the flags")]
pub(crate) struct TlsArgs {
    /// PEM file with the certificate chain; enables HTTPS
    ///
    /// The files are checked for changes every second, so they can be replaced while the server
    /// runs.
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_cert: Option<PathBuf>,
    /// PEM file with the private key
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_key: Option<PathBuf>,
    /// PEM file with the authorities that must have signed the clients' certificates; enables
    /// mutual TLS
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_client_ca: Option<PathBuf>,
}

impl TlsArgs {
    /// The files to serve TLS with, or `None` for plain HTTP. Checked here because the parser of
    /// flags does not see values from the settings file.
    ///
    /// # Errors
    /// A flag is given without the ones that it needs.
    pub(crate) fn files(self) -> Result<Option<TlsFiles>> {
        let usage = |text: &str| Err(Failure::Usage(text.to_owned()));
        match (self.tls_cert, self.tls_key, self.tls_client_ca) {
            (None, None, None) => Ok(None),
            (Some(certificate), Some(key), client_ca) => Ok(Some(TlsFiles {
                certificate,
                key,
                client_ca,
            })),
            (Some(_), None, _) => usage("--tls-cert needs --tls-key"),
            (None, Some(_), _) => usage("--tls-key needs --tls-cert"),
            (None, None, Some(_)) => usage("--tls-client-ca needs --tls-cert and --tls-key"),
        }
    }
}

/// The gateway's access rules. Without --root-key-file, the root token is read from `data_dir`, or
/// created there.
///
/// # Errors
/// See [`check`]; or the file with the root token is missing or has no token, or other users can
/// access it.
pub(super) fn access(
    args: &AccessArgs,
    listen: SocketAddr,
    data_dir: Option<&Path>,
    jwt_limits: RateLimits,
) -> Result<Access> {
    check(args, listen)?;
    if !args.auth {
        return Ok(Access::Open);
    }
    let may_create = args.root_key_file.is_none();
    let root = root_key_file(args, data_dir)
        .map(|file| root_key(&file, may_create))
        .transpose()?;
    Ok(Access::Keys {
        root: root.as_ref().map(Token::hash),
        jwt: args.jwt.config(jwt_limits)?,
    })
}

/// The file with the root token; `None` without --auth, or if neither flag nor data directory names
/// one.
pub(super) fn root_key_file(args: &AccessArgs, data_dir: Option<&Path>) -> Option<PathBuf> {
    let file = || {
        args.root_key_file
            .clone()
            .or_else(|| data_dir.map(|dir| dir.join(ROOT_KEY)))
    };
    args.auth.then(file).flatten()
}

/// Checks the flags before anything is started.
///
/// # Errors
/// Flags contradict each other, or other machines could use the gateway without authentication.
pub(super) fn check(args: &AccessArgs, listen: SocketAddr) -> Result<()> {
    if args.auth && args.allow_anonymous {
        return Err(Failure::usage(
            "--auth and --allow-anonymous contradict each other",
        ));
    }
    if args.root_key_file.is_some() && !args.auth {
        return Err(Failure::usage("--root-key-file needs --auth"));
    }
    if let Some(flag) = args.jwt.first_flag().filter(|_| !args.auth) {
        return Err(Failure::Usage(format!(
            "{flag} needs --auth; without it, every client has full access"
        )));
    }
    args.jwt.config(RateLimits::default())?;
    if args.auth || listen.ip().is_loopback() || args.allow_anonymous {
        return Ok(());
    }
    Err(Failure::Usage(format!(
        "other machines can reach {listen} and would have full access; add --auth to require keys, or --allow-anonymous to \
         accept this"
    )))
}

fn root_key(file: &Path, may_create: bool) -> Result<Token> {
    match secret_file::read(file) {
        Ok(text) => Token::parse(&text).ok_or_else(|| {
            Failure::Usage(format!(
                "{} has no valid token; `oprc key token` prints a new one",
                file.display()
            ))
        }),
        Err(Failure::Read { source, .. }) if may_create && source.kind() == ErrorKind::NotFound => {
            create(file)
        }
        Err(failure) => Err(failure),
    }
}

/// Writes a new token to a file that only its owner can read.
fn create(file: &Path) -> Result<Token> {
    let token = new_token()?;
    let written = || {
        let mut file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(file)?;
        writeln!(file, "{}", token.reveal())?;
        file.sync_all()
    };
    written().map_err(|error| Failure::operation(format!("writing {}", file.display()), error))?;
    Ok(token)
}

/// Generates a random token.
pub(crate) fn new_token() -> Result<Token> {
    oprc_gateway::new_token().map_err(during("reading random numbers from the system"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn access(args: &AccessArgs, listen: SocketAddr, dir: Option<&Path>) -> Result<Access> {
        super::access(args, listen, dir, RateLimits::default())
    }

    fn args(auth: bool, root_key_file: Option<PathBuf>, allow_anonymous: bool) -> AccessArgs {
        AccessArgs {
            auth,
            root_key_file,
            allow_anonymous,
            jwt: JwtArgs::default(),
        }
    }

    #[test]
    fn public_address_needs_auth_or_consent() {
        let at = |address: &str, allow| {
            access(&args(false, None, allow), address.parse().unwrap(), None)
        };
        assert!(matches!(at("127.0.0.1:8080", false), Ok(Access::Open)));
        assert!(matches!(at("[::1]:8080", false), Ok(Access::Open)));
        assert!(matches!(at("0.0.0.0:8080", true), Ok(Access::Open)));
        let listen = "127.0.0.1:1".parse().unwrap();
        assert!(
            access(&args(true, None, true), listen, None).is_err(),
            "the flags contradict each other"
        );
        assert!(
            access(&args(false, Some("x".into()), false), listen, None).is_err(),
            "the token would have no use"
        );
        for public in ["0.0.0.0:8080", "[::]:8080", "10.0.0.1:80"] {
            let error = at(public, false).unwrap_err().to_string();
            assert!(
                error.contains(public) && error.contains("--auth"),
                "{error}"
            );
        }
    }

    #[test]
    fn jwt_flags_need_auth() {
        let listen = "127.0.0.1:1".parse().unwrap();
        let check_with_issuer = |auth| {
            let mut args = args(auth, None, false);
            args.jwt.jwt_issuer = vec!["x".into()];
            check(&args, listen).unwrap_err()
        };
        let error = check_with_issuer(false);
        assert!(
            error.to_string().contains("--jwt-issuer needs --auth"),
            "{error}"
        );
        // incomplete JWT flags are rejected before anything is started
        let error = check_with_issuer(true);
        assert!(error.to_string().contains("--jwt-jwks"), "{error}");
    }

    #[test]
    fn root_token_is_created_once_and_kept() {
        let dir = tempfile::tempdir().unwrap();
        let root = |args: &AccessArgs| match access(
            args,
            "0.0.0.0:1".parse().unwrap(),
            Some(dir.path()),
        ) {
            Ok(Access::Keys { root, .. }) => Ok(root.unwrap()),
            Ok(Access::Open) => panic!("the gateway needs keys"),
            Err(failure) => Err(failure.to_string()),
        };
        let kept = args(true, None, false);
        let first = root(&kept).unwrap();
        assert_eq!(root(&kept).unwrap(), first);
        let file = root_key_file(&kept, Some(dir.path())).unwrap();
        assert_eq!(
            fs::metadata(&file).unwrap().permissions().mode() & 0o777,
            0o600
        );
        // a file that a flag names must exist and have a token
        let named = dir.path().join("named");
        let error = root(&args(true, Some(named.clone()), false)).unwrap_err();
        assert!(error.contains("named"), "{error}");
        fs::write(&named, "no token\n").unwrap();
        let set_mode =
            |mode| fs::set_permissions(&named, fs::Permissions::from_mode(mode)).unwrap();
        set_mode(0o644);
        let error = root(&args(true, Some(named.clone()), false)).unwrap_err();
        assert!(error.contains("chmod 600"), "{error}");
        set_mode(0o600);
        let error = root(&args(true, Some(named.clone()), false)).unwrap_err();
        assert!(error.contains("oprc key token"), "{error}");
        let other = new_token().unwrap();
        fs::write(&named, format!("{}\n", other.reveal())).unwrap();
        assert_eq!(root(&args(true, Some(named), false)).unwrap(), other.hash());
    }
}
