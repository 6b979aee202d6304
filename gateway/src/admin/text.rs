//! Conversions from the messages of hosts to the members of documents.

/// `None` for the empty text, with which a message encodes an absent one.
pub(super) fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}
