//! Messages and log entries of other hosts, with any numbers and damage: each is rejected, or read
//! as what it says.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use oprc_types::id::GroupId;
use proptest::prelude::*;
use proptest::sample::Index;
use prost::Message as _;

use super::log::log_codec_tests::entries;
use super::log::{decode_entry, encode_entry, log_codec};
use super::rpc::{
    Append, AppendParts, Appended, Ballot, Body, Chunk, EntryPart, GroupMessage, PartBuffer,
    Transfer, Voted, append_request, append_result, transfer_request, vote_request, vote_response,
};
use crate::clock::HostClock;
use crate::records::{AppliedRecord, LogIdRecord, VoteRecord};

fn stored_entry() -> impl Strategy<Value = Bytes> {
    let stored: Vec<Bytes> = entries()
        .iter()
        .map(|entry| encode_entry(entry).bytes)
        .collect();
    prop::sample::select(stored)
}

/// A number, often one at the end of the range.
fn number() -> impl Strategy<Value = u64> {
    prop_oneof![0..5_u64, Just(u64::MAX), any::<u64>()]
}

fn vote() -> impl Strategy<Value = VoteRecord> {
    let fields = (number(), number(), any::<bool>());
    fields.prop_map(|(term, node, committed)| VoteRecord {
        term,
        node,
        committed,
    })
}

fn log_position() -> impl Strategy<Value = Option<LogIdRecord>> {
    prop::option::of((number(), number()).prop_map(|(term, index)| LogIdRecord { term, index }))
}

fn append() -> impl Strategy<Value = Append> {
    let entries = prop::collection::vec(stored_entry(), 0..4);
    let fields = (vote(), log_position(), log_position(), entries);
    fields.prop_map(|(vote, prev, committed, entries)| Append {
        vote,
        prev,
        committed,
        entries,
        seen: None,
        unconfirmed_ms: None,
        majority_is_full: false,
    })
}

fn damage(mut bytes: Vec<u8>, position: Index, byte: u8) -> Bytes {
    let position = position.index(bytes.len());
    bytes[position] = byte;
    bytes.into()
}

/// Converts a message to openraft's type, and reads a part of it.
fn convert(body: Body) -> bool {
    match body {
        Body::Append(append) => append_request(append).is_ok(),
        Body::Part(part) => PartBuffer::default().add(1, &part, true).is_ok(),
        Body::AppendParts(parts) => PartBuffer::default().take(1, parts).is_ok(),
        Body::Vote(ballot) | Body::PreVote(ballot) => {
            vote_request(&ballot).leadership_transfer_from.is_some()
        }
        Body::Transfer(transfer) => transfer_request(&transfer).last_log_id().is_some(),
        Body::Chunk(Chunk { end: Some(end), .. }) => log_codec::applied(&end).0.is_some(),
        Body::Appended(appended) => append_result(&appended, None, None).is_some(),
        Body::Voted(voted) => vote_response(&voted).vote_granted,
        _ => false,
    }
}

proptest! {
    #[test]
    fn entries_of_a_request_follow_the_entry_before(append in append()) {
        if let Ok(request) = append_request(append) {
            let indexes: Vec<u64> = request.entries.iter().map(|entry| entry.log_id.index).collect();
            let next = request.prev_log_id.map_or(0, |prev| prev.index.saturating_add(1));
            prop_assert_eq!(&indexes, &(next..).take(indexes.len()).collect::<Vec<_>>());
        }
    }

    #[test]
    fn damaged_message_is_read_without_panic(
        append in append(), vote in vote(), last in log_position(), position: Index, byte: u8,
    ) {
        let applied = AppliedRecord { last_applied: last, ..AppliedRecord::default() };
        for body in [
            Body::Part(EntryPart { term: vote.term, index: append.first(), offset: 0, data: "part".into(), needs_space: true }),
            Body::AppendParts(AppendParts { append: append.clone(), bytes: 4 }),
            Body::Append(append),
            Body::Vote(Ballot { vote, last, transfer_from: Some(vote) }),
            Body::Transfer(Transfer { from: vote, to: 1, last }),
            Body::Chunk(Chunk { vote, end: Some(applied), ..Chunk::default() }),
            Body::Appended(Appended { higher: Some(vote), ..Appended::default() }),
            Body::Voted(Voted { vote, granted: true, last }),
        ] {
            let message = GroupMessage { group: GroupId(1), body: Some(body), ..GroupMessage::default() };
            let parsed = GroupMessage::decode(damage(message.encode_to_vec(), position, byte));
            if let Ok(GroupMessage { body: Some(body), .. }) = parsed {
                let _ = convert(body);
            }
        }
    }

    #[test]
    fn damaged_entry_is_rejected_or_has_one_form(stored in stored_entry(), position: Index, byte: u8) {
        if let Ok(entry) = decode_entry(3, &damage(stored.to_vec(), position, byte)) {
            let stored = encode_entry(&entry).bytes;
            prop_assert_eq!(decode_entry(3, &stored).unwrap(), entry);
        }
    }

    #[test]
    fn clocks_of_other_hosts_are_compared_without_panic(times in prop::collection::vec(number(), 0..9)) {
        let clock = HostClock::new();
        for (node, system_ms) in (1..).zip(times) {
            clock.record(node, system_ms);
        }
        clock.update();
        let _ = clock.read();
    }
}
