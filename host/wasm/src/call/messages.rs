//! The calls and messages that a guest makes.

use std::fmt;

use bytes::Bytes;
use oprc_types::id::{ClassName, FieldKey, MethodName, ObjectId};

/// A message that a guest sends, with checked names.
#[derive(Debug, Clone, PartialEq)]
pub struct GuestMessage {
    /// The receiver's class.
    pub class: ClassName,
    /// The receiver. `None` for a function.
    pub object: Option<ObjectId>,
    /// The method or function.
    pub method: MethodName,
    /// Its arguments.
    pub payload: Bytes,
    /// When it is due, in milliseconds since the Unix epoch; 0 for at once.
    pub due_ms: u64,
    /// The name of the timer within the sender.
    pub key: Option<FieldKey>,
    pub purpose: Purpose,
}

/// What a message is for. Signals and cancellations are messages of an object to itself, whose
/// method has no meaning.
#[derive(Debug, Clone, PartialEq)]
pub enum Purpose {
    /// A call without a reply.
    Send,
    Request(ReplyTo),
    /// The start of a task. Without a key, it gets a unique one.
    Task(Option<String>, Option<ReplyTo>),
    /// With the key of the task.
    CancelTask(String),
    /// With its name, and the id of the only workflow that gets it.
    Signal(FieldKey, Option<FieldKey>),
    /// With the id of the workflow; `None` for all.
    CancelWorkflow(Option<FieldKey>),
    /// Goes to the object that a step has called. With the workflow's id and the step's number.
    CancelChild(String, u64),
}

/// Where in the sender a reply goes.
#[derive(Debug, Clone, PartialEq)]
pub enum ReplyTo {
    /// To a method, with this key or else that of the task.
    Method(MethodName, Option<FieldKey>),
    Step {
        workflow: String,
        name: String,
        number: u64,
        earlier_attempts: u32,
    },
}

impl GuestMessage {
    /// A message that is due at once.
    pub fn new(to: Callee, purpose: Purpose) -> Self {
        Self {
            class: to.class,
            object: to.object,
            method: to.method,
            payload: to.payload,
            due_ms: 0,
            key: None,
            purpose,
        }
    }
}

/// The callee and the arguments of a nested call, with checked names.
#[derive(Debug, Clone, PartialEq)]
pub struct Callee {
    /// The class.
    pub class: ClassName,
    /// The object. `None` for a function.
    pub object: Option<ObjectId>,
    /// The method or function.
    pub method: MethodName,
    /// Its arguments.
    pub payload: Bytes,
    /// The call has only the rights of the calling run's client, so `authorize` decides.
    pub is_as_caller: bool,
}

impl fmt::Display for Callee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.object {
            Some(object) => write!(f, "{}/{object}.{}", self.class, self.method),
            None => write!(f, "{}.{}", self.class, self.method),
        }
    }
}
