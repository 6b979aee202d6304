//! Entity tags and conditional requests (RFC 9110, section 13). The tag of an object is
//! `"<incarnation>.<version>"` and always strong. After a restore or a recovery, the tag has a
//! third part: see [`History`].
//!
//! `IfMatch` and `IfNoneMatch` of the crate `headers` do not fit. They compare a list with one tag,
//! but do not return its tags, which a write must send to the object's host. They also accept any
//! text as a list, so a tag without its quotes would look like a conflict instead of `invalid`.

use axum::extract::FromRequestParts;
use axum::http::header::{GetAll, IF_MATCH, IF_NONE_MATCH};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use oprc_types::catalog::CatalogView;
use oprc_types::error::{Code, Execution};
use oprc_types::wire::{Precondition, Tag};
use utoipa::IntoParams;
use utoipa::openapi::path::{Parameter, ParameterIn};

use super::header_parameter::header;
use super::response::header_value;
use crate::context::Context;
use crate::error::{ApiError, Result};

/// Maximum of tags in one condition; more are `invalid`.
const TAGS_MAX: usize = 64;
/// A list of entity tags, or `*`.
const ETAGS: &str = r#"^(\*|(W/)?"[^"]*"( *, *(W/)?"[^"]*"){0,63})$"#;
const IF_MATCH_TEXT: &str =
    "Only if the object has one of these ETags. With `*`, only if it exists.";

/// The history of writes in which the versions of objects are unique.
///
/// A restore or a recovery loses the last writes, and new writes get the versions of the lost
/// writes. The cluster then has a new random id, and its tags end with that id. So no earlier tag
/// matches, even if the same backup is restored twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum History {
    /// The cluster has never been restored or recovered.
    Original,
    /// The id that the cluster got in its last restore or recovery.
    Recovered(u64),
}

impl History {
    /// The history of the cluster that has this catalog.
    pub(crate) fn of(catalog: &CatalogView) -> Self {
        let recovered = catalog.founding.filter(|founding| founding.is_recovered);
        recovered.map_or(Self::Original, |it| Self::Recovered(it.cluster))
    }

    /// The text with which the tags of this history end.
    fn suffix(self) -> String {
        match self {
            Self::Original => String::new(),
            Self::Recovered(cluster) => format!(".{cluster:x}"),
        }
    }

    fn quoted(self, tag: Tag) -> String {
        format!("\"{}.{}{}\"", tag.incarnation, tag.version, self.suffix())
    }
}

/// The headers of a conditional read, for the OpenAPI document.
pub(crate) struct ReadConditions;

impl IntoParams for ReadConditions {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let if_none_match = "Respond with 304 if the object has one of these ETags.";
        vec![
            header("If-Match", ETAGS, IF_MATCH_TEXT),
            header("If-None-Match", ETAGS, if_none_match),
        ]
    }
}

/// The condition of a write: an extractor of [`write_condition`].
pub(crate) struct WriteCondition(pub(crate) Option<Precondition>);

impl<S: Sync> FromRequestParts<S> for WriteCondition {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self> {
        let context = Context::of(&parts.extensions)?;
        write_condition(context, &parts.headers).await.map(Self)
    }
}

impl IntoParams for WriteCondition {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let if_none_match = "Only if the object does not exist.";
        vec![
            header("If-Match", ETAGS, IF_MATCH_TEXT),
            header("If-None-Match", r"^\*$", if_none_match),
        ]
    }
}

/// The history of the cluster that has responded to a request.
pub(crate) fn history(context: &Context) -> History {
    History::of(&context.state.catalog())
}

/// Formats the tag as a header value.
pub(crate) fn render(tag: Tag, history: History) -> Result<HeaderValue> {
    header_value(history.quoted(tag))
}

/// Like [`for_write`], in the history of the cluster. A gateway that has just started loads the
/// catalog first, because it would otherwise accept a tag from before a restore.
///
/// # Errors
/// Those of [`for_write`]; the catalog cannot be loaded.
pub(crate) async fn write_condition(
    context: &Context,
    headers: &HeaderMap,
) -> Result<Option<Precondition>> {
    let mut catalog = context.state.catalog();
    if catalog.founding.is_none() && headers.contains_key(IF_MATCH) {
        catalog = Box::pin(context.load_catalog()).await?;
    }
    for_write(headers, History::of(&catalog))
}

/// Reads the condition of a write from `If-Match` and `If-None-Match`; `None` without these
/// headers.
///
/// # Errors
/// `invalid` for a malformed list of tags; `version-mismatch` if no object can have any of the
/// tags.
pub(crate) fn for_write(headers: &HeaderMap, history: History) -> Result<Option<Precondition>> {
    let if_match = TagList::from_headers(headers, &IF_MATCH, history)?;
    let if_none_match = TagList::from_headers(headers, &IF_NONE_MATCH, history)?;
    let absent = match if_none_match {
        None => false,
        Some(TagList::Any) => true,
        Some(TagList::Tags(_)) => {
            return Err(
                ApiError::invalid("writes do not support If-None-Match with tags")
                    .hint("send `If-None-Match: *` to create only, or If-Match to compare and set"),
            );
        }
    };
    let (present, tags) = match if_match {
        None if !absent => return Ok(None),
        None => (false, Vec::new()),
        Some(TagList::Any) => (true, Vec::new()),
        Some(TagList::Tags(listed)) => {
            // weak and foreign tags match nothing (strong comparison)
            let strong = listed.iter().filter(|listed_tag| !listed_tag.weak);
            let tags: Vec<_> = strong.filter_map(|listed_tag| listed_tag.tag).collect();
            if tags.is_empty() {
                return Err(mismatch("no object can have any of the tags in If-Match"));
            }
            (false, tags)
        }
    };
    Ok(Some(Precondition {
        absent,
        present,
        tags,
    }))
}

/// Result of a conditional read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ReadCondition {
    /// The client does not have this version.
    Send,
    /// The client has this version already: 304.
    NotModified,
}

/// Evaluates the conditions of a read against the tag of the object.
///
/// # Errors
/// `invalid` for a malformed list of tags; `version-mismatch` if `If-Match` does not hold.
pub(crate) fn for_read(headers: &HeaderMap, tag: Tag, history: History) -> Result<ReadCondition> {
    if let Some(TagList::Tags(listed)) = TagList::from_headers(headers, &IF_MATCH, history)?
        && !listed
            .iter()
            .any(|listed_tag| listed_tag.tag == Some(tag) && !listed_tag.weak)
    {
        let etag = history.quoted(tag);
        return Err(mismatch(format!("the object has the ETag {etag}")));
    }
    let is_current = match TagList::from_headers(headers, &IF_NONE_MATCH, history)? {
        None => false,
        Some(TagList::Any) => true,
        Some(TagList::Tags(listed)) => listed.iter().any(|listed_tag| listed_tag.tag == Some(tag)),
    };
    Ok(if is_current {
        ReadCondition::NotModified
    } else {
        ReadCondition::Send
    })
}

fn mismatch(detail: impl Into<String>) -> ApiError {
    ApiError::new(Code::VersionMismatch, detail).execution(Execution::NotRun)
}

/// Value of one conditional header.
#[derive(Debug, PartialEq, Eq)]
enum TagList {
    Any,
    Tags(Vec<ListedTag>),
}

/// A tag in a list. `tag` is `None` if it is well-formed but not a tag of this gateway; it then
/// equals no object's tag.
#[derive(Debug, PartialEq, Eq)]
struct ListedTag {
    weak: bool,
    tag: Option<Tag>,
}

impl TagList {
    fn from_headers(
        headers: &HeaderMap,
        name: &HeaderName,
        history: History,
    ) -> Result<Option<Self>> {
        if !headers.contains_key(name) {
            return Ok(None);
        }
        Self::parse(&headers.get_all(name), &history.suffix())
            .map(Some)
            .ok_or_else(|| {
                ApiError::invalid(format!(
                    "header {name} is neither * nor a list of up to {TAGS_MAX} entity tags"
                ))
                .hint("send the ETag unchanged and with its quotes, such as \"12.3\"")
            })
    }

    fn parse(values: &GetAll<'_, HeaderValue>, suffix: &str) -> Option<Self> {
        let lines: Vec<_> = values
            .iter()
            .map(HeaderValue::to_str)
            .collect::<Result<_, _>>()
            .ok()?;
        if let [line] = lines[..]
            && line.trim() == "*"
        {
            return Some(Self::Any);
        }
        let mut tags = Vec::new();
        for line in lines {
            let mut rest = line.trim();
            while !rest.is_empty() {
                let (listed_tag, rest_of_list) = ListedTag::parse(rest, suffix)?;
                tags.push(listed_tag);
                rest = rest_of_list;
                if tags.len() > TAGS_MAX {
                    return None;
                }
            }
        }
        (!tags.is_empty()).then_some(Self::Tags(tags))
    }
}

impl ListedTag {
    /// Parses the first tag of a list and the comma after it; returns the rest.
    fn parse<'t>(text: &'t str, suffix: &str) -> Option<(Self, &'t str)> {
        let (weak, quoted) = text
            .strip_prefix("W/")
            .map_or((false, text), |strong| (true, strong));
        let (opaque, rest_of_list) = quoted.strip_prefix('"')?.split_once('"')?;
        let rest_of_list = rest_of_list.trim_start();
        let rest_of_list = if rest_of_list.is_empty() {
            rest_of_list
        } else {
            rest_of_list.strip_prefix(',')?.trim_start()
        };
        Some((
            Self {
                weak,
                tag: opaque.strip_suffix(suffix).and_then(parse_tag),
            },
            rest_of_list,
        ))
    }
}

/// Parses exactly what [`render`] writes before the suffix: `05.1` is not `5.1`.
fn parse_tag(opaque: &str) -> Option<Tag> {
    let number = |text: &str| {
        let canonical = text == "0"
            || (text.bytes().all(|byte| byte.is_ascii_digit()) && !text.starts_with('0'));
        canonical.then(|| text.parse::<u64>().ok()).flatten()
    };
    let (incarnation, version) = opaque.split_once('.')?;
    let tag = Tag {
        incarnation: number(incarnation)?,
        version: number(version)?,
    };
    // (0, 0) stands for an absent object internally, so it is not a tag
    (tag != Tag::default()).then_some(tag)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use proptest::prelude::*;

    const AT: Tag = Tag {
        incarnation: 12,
        version: 3,
    };

    fn headers(pairs: &[(&HeaderName, &str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(*name, HeaderValue::try_from(*value).unwrap());
        }
        headers
    }

    fn write(pairs: &[(&HeaderName, &str)]) -> Result<Option<Precondition>, Code> {
        for_write(&headers(pairs), History::Original).map_err(|error| error.problem().kind())
    }

    fn read(pairs: &[(&HeaderName, &str)]) -> Result<ReadCondition, Code> {
        for_read(&headers(pairs), AT, History::Original).map_err(|error| error.problem().kind())
    }

    #[test]
    fn conditions_of_a_write_become_a_precondition() {
        let tags = |tags: &[(u64, u64)]| {
            let tags = tags
                .iter()
                .map(|&(incarnation, version)| Tag {
                    incarnation,
                    version,
                })
                .collect();
            Ok(Some(Precondition {
                tags,
                ..Precondition::default()
            }))
        };
        assert_eq!(write(&[]), Ok(None));
        assert_eq!(write(&[(&IF_MATCH, "\"12.3\"")]), tags(&[(12, 3)]));
        assert_eq!(
            write(&[(&IF_MATCH, "\"1.1\" ,\"2.2\""), (&IF_MATCH, "\"3.3\"")]),
            tags(&[(1, 1), (2, 2), (3, 3)])
        );
        assert_eq!(
            write(&[(&IF_MATCH, "W/\"1.1\", \"x,y\", \"2.2\"")]),
            tags(&[(2, 2)])
        );
        let any = write(&[(&IF_MATCH, " * ")]).unwrap().unwrap();
        assert!(any.present && !any.absent && any.tags.is_empty());
        let create = write(&[(&IF_NONE_MATCH, "*")]).unwrap().unwrap();
        assert!(create.absent && !create.present);
        let both = write(&[(&IF_NONE_MATCH, "*"), (&IF_MATCH, "\"12.3\"")])
            .unwrap()
            .unwrap();
        assert!(both.absent && both.tags == [AT]);
    }

    #[test]
    fn write_with_foreign_tags_alone_is_a_mismatch() {
        for foreign in [
            "\"abc\"",
            "W/\"12.3\"",
            "\"0.0\"",
            "\"012.3\"",
            "\"+1.1\"",
            "\"1.\"",
            "\"1.1.1\"",
            "\"\"",
        ] {
            assert_eq!(
                write(&[(&IF_MATCH, foreign)]),
                Err(Code::VersionMismatch),
                "{foreign}"
            );
        }
    }

    #[test]
    fn malformed_list_of_tags_is_invalid() {
        let many = vec!["\"1.1\""; 65].join(",");
        for invalid in [
            "12.3",
            "",
            "\"12.3",
            "w/\"1.1\"",
            "\"1.1\" \"2.2\"",
            "*, \"1.1\"",
            ",",
            &many,
        ] {
            assert_eq!(
                write(&[(&IF_MATCH, invalid)]),
                Err(Code::Invalid),
                "{invalid}"
            );
            assert_eq!(
                read(&[(&IF_NONE_MATCH, invalid)]),
                Err(Code::Invalid),
                "{invalid}"
            );
        }
        assert!(write(&[(&IF_MATCH, &vec!["\"1.1\""; 64].join(","))]).is_ok());
        assert_eq!(write(&[(&IF_NONE_MATCH, "\"12.3\"")]), Err(Code::Invalid));
    }

    #[test]
    fn read_of_the_current_tag_is_not_modified() {
        assert_eq!(read(&[]), Ok(ReadCondition::Send));
        for current in ["\"12.3\"", "W/\"12.3\"", "\"1.1\", \"12.3\"", "*"] {
            assert_eq!(
                read(&[(&IF_NONE_MATCH, current)]),
                Ok(ReadCondition::NotModified),
                "{current}"
            );
        }
        assert_eq!(
            read(&[(&IF_NONE_MATCH, "\"12.4\"")]),
            Ok(ReadCondition::Send)
        );
        assert_eq!(read(&[(&IF_MATCH, "\"12.3\"")]), Ok(ReadCondition::Send));
        assert_eq!(read(&[(&IF_MATCH, "*")]), Ok(ReadCondition::Send));
        for stale in ["\"12.4\"", "W/\"12.3\"", "\"13.3\""] {
            assert_eq!(
                read(&[(&IF_MATCH, stale)]),
                Err(Code::VersionMismatch),
                "{stale}"
            );
        }
    }

    proptest! {
        #[test]
        fn rendered_tag_parses_back(incarnation in any::<u64>(), version in 1..u64::MAX, cluster in any::<Option<u64>>()) {
            let history = cluster.map_or(History::Original, History::Recovered);
            let tag = Tag { incarnation, version };
            let rendered = render(tag, history).unwrap();
            let condition = for_write(&headers(&[(&IF_MATCH, rendered.to_str().unwrap())]), history).unwrap().unwrap();
            prop_assert_eq!(condition.tags, vec![tag]);
        }
    }
}
