//! The user name and password for a registry.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{env, io};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use oci_client::secrets::RegistryAuth;
use serde::Deserialize;

use super::download_error::DownloadError;
use super::flags::DownloadArgs;

/// The part of Docker's configuration with the logins. A login in a credential store has no text
/// here.
#[derive(Deserialize)]
struct DockerConfig {
    #[serde(default)]
    auths: BTreeMap<String, DockerLogin>,
}

#[derive(Deserialize)]
struct DockerLogin {
    #[serde(default)]
    auth: String,
}

/// The login for a host: from the flags, otherwise from Docker's configuration. Anonymous if
/// neither has one.
pub(super) fn find(args: &DownloadArgs, host: &str) -> Result<RegistryAuth, DownloadError> {
    // The manifest of a project names the host, and its author need not be the owner of the
    // password.
    let is_own_host = args
        .registry_host
        .as_ref()
        .is_some_and(|own| host_of(own).eq_ignore_ascii_case(host));
    if is_own_host
        && let (Some(user), Some(password)) = (&args.registry_user, &args.registry_password)
    {
        return Ok(RegistryAuth::Basic(
            user.clone(),
            password.reveal().to_owned(),
        ));
    }
    let Some(file) = docker_config_file() else {
        return Ok(RegistryAuth::Anonymous);
    };
    let text = match oprc_text::read(&file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok(RegistryAuth::Anonymous);
        }
        result => result,
    };
    let login = text.and_then(|text| find_in_docker_config(text.as_bytes(), host));
    login.map_err(|source| DownloadError::DockerConfig {
        file: file.display().to_string(),
        source,
    })
}

fn docker_config_file() -> Option<PathBuf> {
    let is_set = |path: &PathBuf| !path.as_os_str().is_empty();
    let dir = env::var_os("DOCKER_CONFIG")
        .map(PathBuf::from)
        .filter(is_set);
    let default = || env::var_os("HOME").map(|home| PathBuf::from(home).join(".docker"));
    Some(dir.or_else(default)?.join("config.json"))
}

fn find_in_docker_config(text: &[u8], host: &str) -> io::Result<RegistryAuth> {
    let config: DockerConfig = serde_json::from_slice(text)?;
    let mut logins = config
        .auths
        .into_iter()
        .filter(|(key, login)| host_of(key) == host && !login.auth.is_empty());
    let Some((_, login)) = logins.next() else {
        return Ok(RegistryAuth::Anonymous);
    };
    decode(&login.auth).ok_or_else(|| {
        io::Error::other(format!(
            "the login for {host} is not USER:PASSWORD in Base64"
        ))
    })
}

fn decode(auth: &str) -> Option<RegistryAuth> {
    let text = String::from_utf8(STANDARD.decode(auth).ok()?).ok()?;
    let (user, password) = text.split_once(':')?;
    Some(RegistryAuth::Basic(user.to_owned(), password.to_owned()))
}

/// The host of a key: `ghcr.io`, or a URL such as `https://index.docker.io/v1/`, the key of Docker
/// Hub.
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

    #[test]
    fn login_is_found_by_the_host() {
        let config = br#"{
            "auths": {
                "ghcr.io": { "auth": "Z2g6MQ==" },
                "https://index.docker.io/v1/": { "auth": "aHViOjE=", "email": "" },
                "localhost:5000": {}
            },
            "credsStore": "desktop"
        }"#;
        let login = |host: &str| find_in_docker_config(config, host).unwrap();
        let of = |user: &str| RegistryAuth::Basic(user.to_owned(), "1".to_owned());
        assert_eq!(login("ghcr.io"), of("gh"));
        assert_eq!(login("docker.io"), of("hub"));
        for host in ["localhost:5000", "localhost", "io", ""] {
            assert_eq!(login(host), RegistryAuth::Anonymous, "{host}");
        }
    }

    #[test]
    fn configuration_can_have_no_logins() {
        assert_eq!(
            find_in_docker_config(b"{}", "ghcr.io").unwrap(),
            RegistryAuth::Anonymous
        );
        assert!(find_in_docker_config(b"auths", "ghcr.io").is_err());
    }
}
