//! Orders the turns of each object: one runs at a time, and the others wait.
//!
//! A call takes a [`MailboxTicket`] and waits in the [`turn_queue`], unless [`wait_die`] finds that
//! it could wait for itself. The next turn need not wait until a commit is durable: it starts from
//! the commits in the [`commit_pipeline`].

pub(crate) mod commit_pipeline;
mod mailboxes;
pub(crate) mod turn_queue;
pub(crate) mod wait_die;

pub(crate) use mailboxes::{Mailbox, MailboxCall, MailboxTicket, Mailboxes, QueuedCall};
