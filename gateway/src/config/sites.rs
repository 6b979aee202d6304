//! Sites: host names and ports at which a gateway serves one class, and nothing else.

use std::fmt;
use std::str::FromStr;

use oprc_types::id::ClassName;
use reqwest::Url;

/// Where clients reach a site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SiteAddress {
    /// This host name, in lower case, at the port of the API.
    Host(String),
    /// Any host name at this port; 0 selects a free one.
    Port(u16),
}

/// A class with an origin of its own: `Shop=shop.example.com` or `Shop=:8081`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Site {
    /// The class, which need not exist yet.
    pub class: ClassName,
    /// Where it is served at `/`.
    pub address: SiteAddress,
}

/// The sites of a gateway. No two have the same address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sites(Vec<Site>);

/// Why a list of sites is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SiteError {
    /// A text has neither of the two forms.
    #[error(
        "{0:?} is not a site: use a host name without scheme and port, as in Shop=shop.example.com, \
         or a port, as in Shop=:8081"
    )]
    Form(String),
    /// The host is one by which clients and probes address the API.
    #[error(
        "{0} is an address of the API: use a name such as shop.localhost, or a port such as :8081"
    )]
    ApiHost(String),
    /// An address occurs twice.
    #[error("two sites have the address {0}")]
    Duplicate(SiteAddress),
}

impl Sites {
    /// Parses configured sites.
    ///
    /// # Errors
    /// [`SiteError`].
    pub fn parse(texts: &[String]) -> Result<Self, SiteError> {
        let mut sites: Vec<Site> = Vec::new();
        for text in texts {
            let site: Site = text.parse()?;
            let is_taken = sites.iter().any(|other| other.address == site.address);
            if is_taken && site.address != SiteAddress::Port(0) {
                return Err(SiteError::Duplicate(site.address));
            }
            sites.push(site);
        }
        Ok(Self(sites))
    }

    pub(crate) fn all(&self) -> &[Site] {
        &self.0
    }

    /// The class that has this host name. `host` has no port, and may have the final dot of DNS.
    pub(crate) fn class_at(&self, host: &str) -> Option<&ClassName> {
        let host = host.trim_end_matches('.');
        self.0.iter().find_map(|site| match &site.address {
            SiteAddress::Host(name) if name.eq_ignore_ascii_case(host) => Some(&site.class),
            _ => None,
        })
    }
}

impl FromStr for Site {
    type Err = SiteError;

    fn from_str(text: &str) -> Result<Self, SiteError> {
        let malformed = || SiteError::Form(text.to_owned());
        let (class, address) = text.split_once('=').ok_or_else(malformed)?;
        let class = ClassName::parse(class).map_err(|_| malformed())?;
        if let Some(port) = address.strip_prefix(':') {
            let address = SiteAddress::Port(port.parse().map_err(|_| malformed())?);
            return Ok(Self { class, address });
        }

        let is_name_part = |c: char| c.is_alphanumeric() || "-._".contains(c);
        if !address.chars().all(is_name_part) {
            return Err(malformed());
        }
        // The parser gives the name as browsers send it: in lower case, and in ASCII.
        let url = format!("http://{}", address.trim_end_matches('.'));
        let url = Url::parse(&url).map_err(|_| malformed())?;
        match url.domain() {
            None | Some("localhost") => Err(SiteError::ApiHost(address.to_owned())),
            Some(name) => Ok(Self {
                class,
                address: SiteAddress::Host(name.to_owned()),
            }),
        }
    }
}

impl fmt::Display for SiteAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host(name) => f.write_str(name),
            Self::Port(port) => write!(f, ":{port}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(texts: &str) -> Result<Sites, SiteError> {
        Sites::parse(&texts.split(',').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn site_is_found_by_every_spelling_of_its_host() {
        let sites = parse("Shop=Shop.Example.,Shop=bücher.example,Blog=:8081").unwrap();
        for host in ["shop.example", "SHOP.example.", "xn--bcher-kva.example"] {
            assert_eq!(sites.class_at(host).unwrap().as_str(), "Shop", "{host}");
        }
        assert_eq!(sites.class_at("www.shop.example"), None);
    }

    #[test]
    fn malformed_and_ambiguous_sites_are_rejected() {
        for text in ["A", "A=", "A*=a", "A=a:80", "A=http://a", "A=*.a", "A=:x"] {
            assert!(matches!(parse(text), Err(SiteError::Form(_))), "{text}");
        }
        for text in ["A=localhost", "A=127.0.0.1"] {
            assert!(matches!(parse(text), Err(SiteError::ApiHost(_))), "{text}");
        }
        for text in ["A=a.example,B=A.example", "A=:81,B=:81"] {
            assert!(matches!(parse(text), Err(SiteError::Duplicate(_))));
        }
    }
}
