//! Locations such as `s3://BUCKET/PREFIX`.

use std::fmt;

use object_store::path::Path;

use crate::failure::{Failure, Result};

/// A kind of object store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Provider {
    S3,
    Google,
    Azure,
}

impl Provider {
    const ALL: [Self; 3] = [Self::S3, Self::Google, Self::Azure];

    fn scheme(self) -> &'static str {
        match self {
            Self::S3 => "s3",
            Self::Google => "gs",
            Self::Azure => "az",
        }
    }
}

/// A bucket, and the prefix of all files in it.
#[derive(Debug, Clone)]
pub(crate) struct BucketUrl {
    pub(super) provider: Provider,
    pub(super) bucket: String,
    pub(super) prefix: Path,
}

impl BucketUrl {
    /// Parses a location. Returns `None` if it is not a URL, and so names a directory.
    ///
    /// # Errors
    /// The URL is not that of a bucket. The message does not repeat it, because it may have a
    /// password or a token.
    pub(crate) fn parse(location: &str) -> Result<Option<Self>> {
        let url = location.split_once("://");
        let Some((scheme, rest)) = url.filter(|(scheme, _)| !scheme.contains('/')) else {
            return Ok(None);
        };
        let invalid = || {
            Failure::usage(
                "the location of backups must be a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or \
                 az://CONTAINER/PREFIX; credentials and the endpoint belong in environment variables",
            )
        };
        let provider = Provider::ALL.into_iter().find(|it| it.scheme() == scheme);
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_name = bucket.starts_with(|c: char| c.is_ascii_alphanumeric())
            && bucket
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
        if !is_name || prefix.contains(['?', '#', '@']) {
            return Err(invalid());
        }
        Ok(Some(Self {
            provider: provider.ok_or_else(invalid)?,
            bucket: bucket.to_owned(),
            prefix: Path::parse(prefix).map_err(|_| invalid())?,
        }))
    }
}

impl fmt::Display for BucketUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.provider.scheme(), self.bucket)?;
        self.prefix
            .parts()
            .try_for_each(|part| write!(f, "/{}", part.as_ref()))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn url_names_a_bucket_and_a_path_does_not() {
        for (location, provider, prefix) in [
            ("s3://my.bucket", Provider::S3, ""),
            ("gs://my_bucket/", Provider::Google, ""),
            ("az://my-container/a/b/", Provider::Azure, "a/b"),
        ] {
            let url = BucketUrl::parse(location).unwrap().unwrap();
            assert_eq!((url.provider, url.prefix.as_ref()), (provider, prefix));
            assert_eq!(url.to_string(), location.trim_end_matches('/'));
        }
        for directory in ["backups", "/s3:/bucket", "./s3://bucket"] {
            assert!(BucketUrl::parse(directory).unwrap().is_none());
        }
    }

    #[test]
    fn other_url_is_rejected_and_not_repeated() {
        for location in [
            "https://hidden",
            "s3:///hidden",
            "s3://../hidden",
            "s3://key:hidden@bucket",
            "s3://key/hidden@bucket",
            "s3://bucket/../hidden",
            "az://container/prefix?sig=hidden",
        ] {
            let error = BucketUrl::parse(location).unwrap_err().to_string();
            assert!(!error.contains("hidden"), "{error}");
        }
    }
}
