//! The login for a registry: from the flags, or from what `docker login` has stored in Docker's
//! configuration or in a credential helper.

use std::path::PathBuf;
use std::{env, io};

use docker_credential::{CredentialRetrievalError, DockerCredential, get_credential_from_reader};

use super::download_error::DownloadError;
use super::flags::DownloadArgs;
use crate::terminal::message;

/// The names under which Docker and podman store the login for Docker Hub.
const DOCKER_HUB_KEYS: [&str; 2] = ["https://index.docker.io/v1/", "docker.io"];
/// What a credential helper prints if it has no login for a host.
const NOT_IN_HELPER: &str = "credentials not found";

/// Returns the login for a host: from the flags, otherwise from Docker's configuration. `None` if
/// neither has one.
///
/// # Errors
/// Docker's configuration exists, but cannot be read or is malformed.
pub(super) fn find(
    args: &DownloadArgs,
    host: &str,
) -> Result<Option<DockerCredential>, DownloadError> {
    // The manifest of a project names the host, and its author need not be the owner of the
    // password.
    let is_own_host = args
        .registry_host
        .as_ref()
        .is_some_and(|own| host_of(own).eq_ignore_ascii_case(host));
    if is_own_host
        && let (Some(user), Some(password)) = (&args.registry_user, &args.registry_password)
    {
        let password = password.reveal().to_owned();
        return Ok(Some(DockerCredential::UsernamePassword(
            user.clone(),
            password,
        )));
    }
    let Some(file) = docker_config_file() else {
        return Ok(None);
    };
    let text = match oprc_text::read(&file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        result => result,
    };
    let login = text.and_then(|text| find_in_docker_config(text.as_bytes(), host));
    login.map_err(|source| DownloadError::DockerConfig {
        file: file.display().to_string(),
        source,
    })
}

fn docker_config_file() -> Option<PathBuf> {
    let dir = env::var_os("DOCKER_CONFIG").map(PathBuf::from);
    let default = || env::var_os("HOME").map(|home| PathBuf::from(home).join(".docker"));
    Some(dir.or_else(default)?.join("config.json"))
}

/// A login that cannot be read, as with a locked or missing credential helper, gets only a warning,
/// because a public image needs no login.
fn find_in_docker_config(text: &[u8], host: &str) -> io::Result<Option<DockerCredential>> {
    let keys: &[&str] = if host == "docker.io" {
        &DOCKER_HUB_KEYS
    } else {
        &[host]
    };
    for key in keys {
        match get_credential_from_reader(text, key) {
            Ok(login) => return Ok(Some(login)),
            Err(CredentialRetrievalError::NoCredentialConfigured) => {}
            Err(CredentialRetrievalError::HelperFailure { stdout, .. })
                if stdout.contains(NOT_IN_HELPER) => {}
            Err(CredentialRetrievalError::ConfigReadError) => {
                return Err(io::Error::other("it is no valid configuration of Docker"));
            }
            Err(error) => {
                message::print(&format!(
                    "warning: continuing without Docker's login for {host}: {error}"
                ));
                break;
            }
        }
    }
    Ok(None)
}

/// The host of a name such as `ghcr.io`, or of a URL such as `https://index.docker.io/v1/`.
fn host_of(key: &str) -> &str {
    let address = key.split_once("://").map_or(key, |(_, address)| address);
    match address.split('/').next().unwrap_or_default() {
        "index.docker.io" => "docker.io",
        host => host,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn password_of(user: &str) -> DockerCredential {
        DockerCredential::UsernamePassword(user.to_owned(), "1".to_owned())
    }

    #[test]
    fn login_is_found_by_the_host() {
        let config = br#"{
            "auths": {
                "ghcr.io": { "auth": "Z2g6MQ==" },
                "https://quay.example/v2/": { "username": "quay", "password": "1" },
                "acme.azurecr.io": { "auth": "MDo=", "identitytoken": "refresh" },
                "localhost:5000": {}
            }
        }"#;
        let login = |host: &str| find_in_docker_config(config, host).unwrap();
        assert_eq!(login("ghcr.io"), Some(password_of("gh")));
        assert_eq!(login("quay.example"), Some(password_of("quay")));
        let token = DockerCredential::IdentityToken("refresh".to_owned());
        assert_eq!(login("acme.azurecr.io"), Some(token));
        for host in ["localhost:5000", "localhost", "docker.io", "io", ""] {
            assert_eq!(login(host), None, "{host}");
        }
    }

    #[test]
    fn login_for_docker_hub_is_found_under_each_of_its_names() {
        for key in [
            "https://index.docker.io/v1/",
            "index.docker.io",
            "docker.io",
        ] {
            let config = serde_json::json!({ "auths": { key: { "auth": "aHViOjE=" } } });
            let login = find_in_docker_config(config.to_string().as_bytes(), "docker.io");
            assert_eq!(login.unwrap(), Some(password_of("hub")), "{key}");
        }
    }

    #[test]
    fn configuration_can_have_no_logins() {
        assert_eq!(find_in_docker_config(b"{}", "ghcr.io").unwrap(), None);
        assert!(find_in_docker_config(b"auths", "ghcr.io").is_err());
    }
}
