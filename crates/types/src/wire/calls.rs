//! Calls of methods and functions.

use bytes::Bytes;

use super::turn_age::TurnAge;
use super::{ConnectionCall, Consistency, Precondition};
use crate::access::Admission;
use crate::error::Problem;
use crate::id::{ClassId, ClassName, IdError, MethodName, ObjectId};
use crate::read_set::ReadSet;
use crate::text::SharedText;

/// The encoding of a payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum PayloadForm {
    /// JSON, converted to and from WIT values.
    Json = 0,
    /// The bytes of a `list<u8>`.
    Raw = 1,
}

/// Why an [`Invoke`] is sent, if not for an ordinary call.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Purpose {
    /// Only `authorize` runs, as a read-only method would, and the result is empty. The method may
    /// be [`crate::access::CONNECT_METHOD`].
    #[prost(message, tag = "23")]
    Authorization(()),
    /// A run of a live method, or a call nested in one. It must only read, and its outcome has a
    /// [`ReadSet`].
    #[prost(message, tag = "25")]
    Live(()),
    /// As [`Self::Authorization`], and the outcome has a [`ReadSet`].
    #[prost(message, tag = "27")]
    LiveAuthorization(()),
    /// As [`Self::Live`], for any number of subscribers. The call has no caller, and fails with
    /// `needs-caller` if its code asks for one.
    #[prost(message, tag = "29")]
    SharedLive(()),
    /// A method of `[class.socket]`. A class without `on_connect` admits a connection by a call of
    /// [`crate::access::CONNECT_METHOD`].
    #[prost(message, tag = "26")]
    Connection(Box<ConnectionCall>),
    /// The method runs only if its object meets the precondition. `Feature::ConditionalCalls`.
    #[prost(message, tag = "42")]
    Conditional(Box<Precondition>),
}

/// A call of a method or function.
#[derive(Clone, PartialEq, prost::Message)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "independent flags of a message"
)]
pub struct Invoke {
    /// The name of the class.
    #[prost(message, required, tag = "1")]
    pub class: SharedText,
    /// The id of the object; absent for a function.
    #[prost(message, optional, tag = "2")]
    pub object: Option<SharedText>,
    /// The name of the method or function.
    #[prost(message, required, tag = "3")]
    pub method: SharedText,
    /// The arguments; empty if there are none.
    #[prost(bytes = "bytes", tag = "4")]
    pub payload: Bytes,
    /// The encoding of `payload`.
    #[prost(enumeration = "PayloadForm", tag = "5")]
    pub form: i32,
    /// The desired encoding of a `list<u8>` result.
    #[prost(enumeration = "PayloadForm", tag = "6")]
    pub result_form: i32,
    /// The id of the call, for deduplication and logs.
    #[prost(message, required, tag = "7")]
    pub invocation: SharedText,
    /// The caller that the gateway authenticated; empty if credentials are not required.
    #[prost(string, tag = "8")]
    pub caller: String,
    /// Request headers that the guest can read.
    #[prost(message, repeated, tag = "9")]
    pub headers: Vec<Header>,
    /// Whether the caller considers the method read-only, and therefore retries it freely. If the
    /// host disagrees, it rejects the call with `stale-class`. Absent if the caller does not retry.
    #[prost(bool, optional, tag = "10")]
    pub readonly: Option<bool>,
    /// What a read-only method is guaranteed to see. A method that writes cannot use
    /// [`Consistency::Stale`].
    #[prost(enumeration = "Consistency", tag = "11")]
    pub consistency: i32,
    /// The revision of the class that the caller knows; 0 for none. The host waits until it knows
    /// this revision.
    #[prost(uint64, tag = "12")]
    pub revision: u64,
    /// The client chose `invocation` and may retry the call with it. The outcome is stored for
    /// longer, even if the call wrote nothing or failed.
    #[prost(bool, tag = "13")]
    pub keyed: bool,
    /// Absent for an ordinary call.
    #[prost(oneof = "Purpose", tags = "23, 25, 26, 27, 29, 42")]
    pub purpose: Option<Purpose>,
    /// The callers that wait for this call, the outermost first; empty if a client made the call.
    #[prost(message, repeated, tag = "16")]
    pub chain: Vec<WaitingCaller>,
    /// The age of the outermost turn of `chain`. It decides which of two turns aborts if each waits
    /// for the other.
    #[prost(message, optional, tag = "17")]
    pub age: Option<TurnAge>,
    /// The calling turn can still run again from its beginning, because nothing that it did has
    /// taken effect. So the host may reject the call with `yield` instead of letting it wait.
    #[prost(bool, tag = "18")]
    pub may_yield: bool,
    /// The class of the object that sent the message which this call delivers; empty if it delivers
    /// none.
    #[prost(string, tag = "19")]
    pub sending_class: String,
    /// The [number](crate::catalog::Class::id) of the class that the caller may use; 0 for any
    /// class with the name. After a purge, the name can have another owner. The host then answers
    /// `not-found`.
    #[prost(message, required, tag = "20")]
    pub class_id: ClassId,
    /// The caller is an end user, has only the scope `call`, or is the code of another team. The
    /// method must still be public when it runs. A trap or an exceeded limit is the outcome of such
    /// an asynchronous call, and causes no retry.
    #[prost(bool, tag = "21")]
    pub is_from_outside: bool,
    /// The claims of the caller's JWT, as a JSON object; empty without a JWT. They do not identify
    /// the call, because its retry can have a refreshed token.
    #[prost(bytes = "bytes", tag = "22")]
    pub claims: Bytes,
    /// Whether `authorize` is asked.
    #[prost(enumeration = "Admission", tag = "24")]
    pub admission: i32,
    /// The admission of the client that the outermost call came from, if it is not this call's.
    #[prost(enumeration = "Admission", optional, tag = "28")]
    pub client_admission: Option<i32>,
    /// With `client_admission`: the call is made for a client that `authorize` decides about, and
    /// not for a message or for `authorize` itself. `Feature::NestedAuthorization`.
    #[prost(bool, tag = "40")]
    pub is_for_client: bool,
    /// The session of the read-only run that makes this call. `Feature::ReadSessions`.
    #[prost(message, optional, boxed, tag = "41")]
    pub session: Option<Box<super::ReadSession>>,
}

impl Invoke {
    /// The names of the callee. They are checked, because the call can come from another process,
    /// but not copied.
    pub fn names(&self) -> Result<(ClassName, Option<ObjectId>, MethodName), IdError> {
        let class = ClassName::from_shared(&self.class)?;
        let method = MethodName::from_shared(&self.method)?;
        let object = self.object.as_ref().map(ObjectId::from_shared);
        Ok((class, object.transpose()?, method))
    }

    /// Whether the call must only read, and its outcome has a [`ReadSet`].
    pub const fn is_live(&self) -> bool {
        matches!(
            self.purpose,
            Some(Purpose::Live(()) | Purpose::LiveAuthorization(()) | Purpose::SharedLive(()))
        )
    }

    /// Whether the call is [`Purpose::SharedLive`].
    pub const fn is_shared(&self) -> bool {
        matches!(self.purpose, Some(Purpose::SharedLive(())))
    }

    /// Whether `authorize` runs without the method.
    pub const fn only_authorizes(&self) -> bool {
        matches!(
            self.purpose,
            Some(Purpose::Authorization(()) | Purpose::LiveAuthorization(()))
        )
    }

    /// The connection that the call runs for, if any.
    pub fn connection(&self) -> Option<&ConnectionCall> {
        match &self.purpose {
            Some(Purpose::Connection(call)) => Some(call),
            _ => None,
        }
    }
}

/// Waits until an object is free for a turn that had to abort there. The turn has no lock
/// meanwhile.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AwaitObject {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The id of the object.
    #[prost(string, tag = "2")]
    pub object: String,
    /// The age of the outermost turn. Older turns go first.
    #[prost(message, required, tag = "3")]
    pub age: TurnAge,
    /// How often the turn has aborted. From the second time on, the object is reserved for its next
    /// run.
    #[prost(uint32, tag = "4")]
    pub yields: u32,
    /// The turn can be postponed. If a turn that could not be finished has locked the object, the
    /// answer is `conflict` at once.
    #[prost(bool, tag = "6")]
    pub can_postpone: bool,
}

/// Makes sure that a nested call never takes effect, because its caller no longer waits for it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CancelCall {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The id of the object.
    #[prost(string, tag = "2")]
    pub object: String,
    /// The id of the call.
    #[prost(string, tag = "3")]
    pub invocation: String,
    /// The call's hash, as its outcome is stored with.
    #[prost(bytes = "bytes", tag = "4")]
    pub fingerprint: Bytes,
    /// See [`Invoke::revision`].
    #[prost(uint64, tag = "5")]
    pub revision: u64,
}

/// What became of a call that was cancelled.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CancelledCall {
    /// Whether the call takes effect.
    #[prost(enumeration = "CancelledState", tag = "1")]
    pub state: i32,
    /// The result of a call that took effect and succeeded.
    #[prost(message, optional, tag = "2")]
    pub invoked: Option<Invoked>,
    /// The error of a call that took effect and failed.
    #[prost(message, optional, tag = "3")]
    pub problem: Option<Problem>,
}

/// Whether a cancelled call takes effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum CancelledState {
    /// It never will.
    Never = 0,
    /// It has.
    Done = 1,
    /// It has called others itself, and will be finished.
    Unfinished = 2,
}

/// A turn or function that made a nested call and waits for it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WaitingCaller {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The id of the object; absent for a function.
    #[prost(string, optional, tag = "2")]
    pub object: Option<String>,
    /// The number of the class's [team](crate::access::Team); 0 if it has none.
    #[prost(fixed64, tag = "3")]
    pub team: u64,
    /// It is the replay of a durable turn.
    #[prost(bool, tag = "4")]
    pub is_replay: bool,
    /// It is a task, whose next attempt makes the call under the same id.
    #[prost(bool, tag = "5")]
    pub is_task: bool,
    /// The object that has started the task, if it existed then.
    #[prost(message, optional, tag = "6")]
    pub task_owner: Option<TaskOwner>,
}

/// The incarnation of an object that a task belongs to.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct TaskOwner {
    /// The id of the object.
    #[prost(string, tag = "1")]
    pub object: String,
    /// See [`super::Tag::incarnation`].
    #[prost(uint64, tag = "2")]
    pub incarnation: u64,
}

/// A request header with a text value.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Header {
    /// In lower case.
    #[prost(string, tag = "1")]
    pub name: String,
    /// As received.
    #[prost(string, tag = "2")]
    pub value: String,
}

/// The result of a call.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Invoked {
    /// The returned value; absent if the method returns none.
    #[prost(bytes = "bytes", optional, tag = "1")]
    pub payload: Option<Bytes>,
    /// The encoding of `payload`.
    #[prost(enumeration = "PayloadForm", tag = "2")]
    pub form: i32,
    /// The version of the object after the call. Absent for a function, 0 if the object does not
    /// exist.
    #[prost(uint64, optional, tag = "3")]
    pub version: Option<u64>,
    /// With [`Invoke::connection`], the incarnation of the object after the call; 0 if the object
    /// does not exist.
    #[prost(uint64, tag = "11")]
    pub incarnation: u64,
    /// See [`super::Object::stale_ms`].
    #[prost(uint64, optional, tag = "4")]
    pub stale_ms: Option<u64>,
    /// This is the stored result of an earlier call with the same id. The call did not run again.
    #[prost(bool, tag = "5")]
    pub replayed: bool,
    /// The version of the class that ran.
    #[prost(uint64, optional, tag = "6")]
    pub class_version: Option<u64>,
    /// What the run has read, with [`Invoke::is_live`].
    #[prost(message, optional, boxed, tag = "10")]
    pub reads: Option<Box<ReadSet>>,
}

impl Invoked {
    /// The reads of a call, whether it has succeeded or failed.
    pub fn reads_of(outcome: &mut Result<Self, Problem>) -> &mut Option<Box<ReadSet>> {
        match outcome {
            Ok(invoked) => &mut invoked.reads,
            Err(problem) => &mut problem.reads,
        }
    }
}
