//! The team or class whose shares of the mesh a request and its reply use.

use oprc_types::access::{ClassPatterns, Team};
use oprc_types::catalog::CatalogView;
use oprc_types::wire::{Invoke, Op, PeerOperation, PeerRequest, TransactionStep, WaitingCaller};

/// A [share number](oprc_types::catalog::Class::share_number).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Owner(pub(crate) u64);

impl Owner {
    /// The owner of the messages of hosts and administrators.
    pub(crate) const NONE: Self = Self(0);
    /// All classes that are not deployed. No class has such a large number, and it is not that of a team.
    const UNDEPLOYED: Self = Self(1 << 62);
    /// Small deliveries between partitions. Teams cause deliveries, so these must not delay the pings of hosts.
    const SMALL_DELIVERIES: Self = Self(Self::UNDEPLOYED.0 + 1);
    /// The other deliveries, and the probes for them. A probe that overtook its batch would make the sender repeat the batch.
    const LARGE_DELIVERIES: Self = Self(Self::UNDEPLOYED.0 + 2);

    /// The owner of the class that `op` addresses. A nested call counts like the turn that sends it.
    pub(crate) fn of(op: Option<&Op>, catalog: &CatalogView) -> Self {
        let Some(op) = op else { return Self::NONE };
        let class = match op {
            Op::Invoke(call) => return Self::of_call(call, catalog),
            Op::Transaction(request) => match &request.step {
                Some(TransactionStep::Call(call)) => return Self::of_call(call, catalog),
                // The other steps free objects that the calls of the team wait for. So they have shares of their own.
                _ => return Self(!request.transaction.share),
            },
            Op::WithdrawCall(call) => {
                return Self::of_caller(call.caller.as_ref(), &call.class, catalog);
            }
            Op::AwaitObject(request) if request.share != 0 => return Self(request.share),
            Op::Audited(request) => return Self::of(request.op.as_ref(), catalog),
            Op::PutChunk(chunk) => return Self::of_key(chunk.deployable.as_ref()),
            Op::Deploy(deploy) => return Self::of_key(deploy.deployable.as_ref()),
            Op::DeployCanary(canary) => return Self::of_key(canary.deploy.deployable.as_ref()),
            Op::PreviewDeployment(plan) => return Self::of_key(plan.deploy.deployable.as_ref()),
            Op::ChangeConfig(change) => return Self::of_key(change.deployable.as_ref()),
            Op::Peer(PeerRequest {
                operation: Some(PeerOperation::Deliver(deliver)),
                ..
            }) => {
                return if deliver.is_small() && !deliver.messages.is_empty() {
                    Self::SMALL_DELIVERIES
                } else {
                    Self::LARGE_DELIVERIES
                };
            }
            Op::Submit(submit) => &submit.invoke.class,
            Op::HandleHttp(request) | Op::BeginUpload(request) => &request.class,
            Op::WriteUpload(write) => &write.class,
            Op::ReadResponse(read) => &read.class,
            Op::AwaitObject(request) => &request.class,
            Op::WriteObject(write) => &write.class,
            Op::ReadObject(address) => &address.class,
            Op::ReadField(read) => &read.class,
            Op::ReadEvents(read) => &read.class,
            Op::ReadLogs(read) => &read.class,
            Op::ReadInvocation(read) => &read.class,
            Op::ReadDeployment(read) => &read.class,
            Op::ListVersions(read) | Op::ReadConfig(read) | Op::ReadStatistics(read) => &read.class,
            Op::ListFields(list) => &list.class,
            Op::ListObjects(list) => &list.class,
            Op::ListDeadLetters(list) => &list.class,
            Op::ListTimers(list) => &list.class,
            Op::ListCalls(list) => &list.class,
            Op::ListHeldTurns(list) => &list.class,
            Op::ChangeDeadLetters(change) => &change.class,
            Op::CancelTimer(timer) => &timer.class,
            Op::QueryObjects(query) | Op::CountObjects(query) => &query.class,
            // Administrators stop a team with the first five, so its shares must not keep them out.
            Op::ChangeSuspension(_)
            | Op::ChangeHeldTurn(_)
            | Op::RemoveClass(_)
            | Op::RollBack(_)
            | Op::Promote(_)
            | Op::ChangeKey(_)
            | Op::RecordOperation(_)
            | Op::ReadAuditLog(_)
            | Op::Peer(_)
            | Op::ReadCatalog(_)
            | Op::ReadStatus(_)
            | Op::ReadChunk(_)
            | Op::FetchComponent(_)
            | Op::SetHost(_)
            | Op::SplitLog(_)
            | Op::VerifyReplicas(_)
            | Op::Backup(_) => return Self::NONE,
        };
        Self::of_class(class, catalog)
    }

    fn of_call(call: &Invoke, catalog: &CatalogView) -> Self {
        Self::of_caller(
            WaitingCaller::shareholder(&call.chain),
            &call.class,
            catalog,
        )
    }

    fn of_caller(caller: Option<&WaitingCaller>, class: &str, catalog: &CatalogView) -> Self {
        match caller {
            // Not by the catalog: turns go on after their class was removed.
            Some(caller) if caller.team != 0 => Self(caller.team),
            Some(caller) => Self::of_class(&caller.class, catalog),
            None => Self::of_class(class, catalog),
        }
    }

    fn of_class(name: &str, catalog: &CatalogView) -> Self {
        let share = catalog.classes.share_number(name);
        share.map_or(Self::UNDEPLOYED, Self)
    }

    /// The owner of a key that can deploy these classes, or all.
    fn of_key(deployable: Option<&ClassPatterns>) -> Self {
        deployable.map_or(Self::NONE, |classes| Self(Team::of(classes).number()))
    }
}

#[cfg(test)]
mod tests {
    use oprc_types::catalog::{Class, ClassSettings};
    use oprc_types::wire::{
        AwaitObject, Deliver, Empty, PutChunk, ReadField, ReadResponse, Transaction,
        TransactionRequest, WithdrawCall, WriteUpload,
    };

    use super::*;

    fn class(name: &str, team: &str) -> Class {
        Class {
            name: name.into(),
            settings: ClassSettings::of_team(team),
            ..Class::default()
        }
    }

    fn owner(op: &Op) -> Owner {
        let catalog = CatalogView {
            classes: [class("Blue", "Blue*"), class("Red", "Red*")].into(),
            ..CatalogView::default()
        };
        Owner::of(Some(op), &catalog)
    }

    fn removed_caller(team: u64) -> WaitingCaller {
        WaitingCaller {
            class: "RedRemoved".into(),
            object: None,
            team,
            is_rerun: false,
        }
    }

    fn nested_call(teams: &[u64]) -> Op {
        Op::Invoke(Invoke {
            class: "Blue".into(),
            chain: teams.iter().copied().map(removed_caller).collect(),
            ..Invoke::default()
        })
    }

    #[test]
    fn requests_of_a_team_count_for_it() {
        let red = class("Red", "Red*");
        let share = red.share_number();
        let blue = class("Blue", "Blue*").share_number();
        for op in [
            nested_call(&[blue, share]),
            Op::WithdrawCall(WithdrawCall {
                class: "Blue".into(),
                caller: Some(removed_caller(share)),
                ..WithdrawCall::default()
            }),
            Op::AwaitObject(AwaitObject {
                class: "Blue".into(),
                share,
                ..AwaitObject::default()
            }),
            Op::ReadField(ReadField {
                class: "Red".into(),
                ..ReadField::default()
            }),
            Op::ReadResponse(ReadResponse {
                class: "Red".into(),
                ..ReadResponse::default()
            }),
            Op::WriteUpload(WriteUpload {
                class: "Red".into(),
                ..WriteUpload::default()
            }),
            Op::PutChunk(PutChunk {
                deployable: red.settings.team_classes().cloned(),
                ..PutChunk::default()
            }),
        ] {
            assert_eq!(owner(&op), Owner(share), "{op:?}");
        }
    }

    #[test]
    fn deliveries_have_shares_by_size_and_a_probe_follows_its_batch() {
        let of = |deliver| {
            owner(&Op::Peer(PeerRequest {
                operation: Some(PeerOperation::Deliver(deliver)),
                ..PeerRequest::default()
            }))
        };
        let batch = |bytes| Deliver {
            messages: vec![vec![0_u8; bytes].into()],
            ..Deliver::default()
        };
        assert_eq!(of(batch(Deliver::SMALL_BYTES_MAX)), Owner::SMALL_DELIVERIES);
        let large = batch(Deliver::SMALL_BYTES_MAX + 1);
        assert_eq!(of(large.probe()), Owner::LARGE_DELIVERIES);
        assert_eq!(of(large), Owner::LARGE_DELIVERIES);
        assert_eq!(owner(&Op::Peer(PeerRequest::default())), Owner::NONE);
    }

    #[test]
    fn hosts_removed_classes_and_the_transactions_of_each_team_have_separate_shares() {
        let [red, blue] = ["Red*", "Blue*"].map(|team| class("C", team).share_number());
        let step = |share| {
            Op::Transaction(TransactionRequest {
                transaction: Transaction {
                    share,
                    ..Transaction::default()
                },
                step: Some(TransactionStep::ReadDecision(Empty {})),
            })
        };
        let ops = [
            Op::ReadStatus(Empty {}),
            nested_call(&[0]),
            nested_call(&[red]),
            step(red),
            step(blue),
            step(0),
        ];
        let owners: std::collections::HashSet<_> = ops.iter().map(owner).collect();
        assert_eq!(owners.len(), ops.len());
    }
}
