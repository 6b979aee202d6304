//! Pages of records, for listings.

/// Which records a page contains.
#[derive(Debug, Clone, Copy)]
pub struct PageRange<'a> {
    /// Only records after this position; empty for the first page.
    pub after: &'a [u8],
    /// Maximum number of records.
    pub items: usize,
    /// Maximum size of the records together. The first one may be larger.
    pub bytes: usize,
}

/// Records in the order of their keys.
#[derive(Debug, Clone, PartialEq)]
pub struct RecordPage<T> {
    /// Each record with its position: the part of its key that differs within the listing.
    pub items: Vec<(Vec<u8>, T)>,
    /// There are more after the last item.
    pub more: bool,
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::id::{ClassId, PartitionId};
    use prost::Message as _;

    use super::*;
    use crate::messaging::{Messages, send};
    use crate::records::{Message, OutgoingMessage};
    use crate::testing::{TestDataDir, message_entry};

    #[test]
    fn inbox_page_ends_at_its_number_or_size_and_stays_in_its_receiver() {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        message_entry(&state, 1, 1_000, |messages| {
            for (class, object) in [
                ("C", "o"),
                ("C", "o"),
                ("C", "o"),
                ("C", "o2"),
                ("C", ""),
                ("C2", "o"),
            ] {
                let message = Message {
                    class: class.into(),
                    object: object.into(),
                    ..Message::default()
                };
                send(
                    messages,
                    ClassId(1),
                    &OutgoingMessage {
                        message,
                        to_partition: PartitionId(1),
                        due_ms: 0,
                        key: None,
                    },
                )
                .unwrap();
            }
        });
        let all = PageRange {
            after: &[],
            items: 9,
            bytes: usize::MAX,
        };
        let first = Messages(&state)
            .inbox_page("C", Some("o"), all)
            .unwrap()
            .items
            .remove(0);
        let page = |object, range| {
            let page = Messages(&state).inbox_page("C", object, range).unwrap();
            (page.items.len(), page.more)
        };
        assert_eq!(page(None, all), (5, false));
        assert_eq!(page(Some("o"), PageRange { items: 3, ..all }), (3, false));
        assert_eq!(page(Some("o"), PageRange { items: 2, ..all }), (2, true));
        assert_eq!(
            page(
                Some("o"),
                PageRange {
                    after: &first.0,
                    ..all
                }
            ),
            (2, false)
        );
        assert_eq!(
            page(
                Some("o"),
                PageRange {
                    after: &[0xff; 9],
                    ..all
                }
            ),
            (0, false)
        );
        let bytes = first.1.encoded_len();
        assert_eq!(page(Some("o"), PageRange { bytes, ..all }), (1, true));
        assert_eq!(
            page(
                Some("o"),
                PageRange {
                    bytes: 2 * bytes,
                    ..all
                }
            ),
            (2, true)
        );
    }
}
