//! Implements `oprc:odgm/connections`. Notices take the path of a turn's events, or that of a
//! task's output.

use oprc_types::access::user_id;
use oprc_types::limits::OUTPUT_PIECE_BYTES_MAX;
use oprc_types::wire::{ConnectionId, Emitted, NoticeKind};
use wasmtime::Result;

use super::arguments::check_payload;
use super::bindings::oprc::odgm::connections::{Connection, Host, Receiver};
use crate::error::internal;
use crate::instance::StoreData;

impl Host for StoreData {
    fn list(&mut self) -> Result<Vec<Connection>> {
        self.bound_object("connections.list")?;
        let open = self.access.connections(&self.call)?;
        let connections = open.into_iter().map(|(id, caller)| Connection {
            id: id.to_string(),
            user: (!caller.is_empty()).then(|| user_id(&caller).into_owned()),
        });
        Ok(connections.collect())
    }

    async fn send_text(&mut self, to: Receiver, text: String) -> Result<()> {
        let operation = "connections.send-text";
        notify(self, to, NoticeKind::Text, text.into_bytes(), operation).await
    }

    async fn send_bytes(&mut self, to: Receiver, bytes: Vec<u8>) -> Result<()> {
        let operation = "connections.send-bytes";
        notify(self, to, NoticeKind::Binary, bytes, operation).await
    }

    async fn close(&mut self, to: Receiver, reason: String) -> Result<()> {
        let operation = "connections.close";
        notify(self, to, NoticeKind::Close, reason.into_bytes(), operation).await
    }
}

async fn notify(
    data: &mut StoreData,
    to: Receiver,
    kind: NoticeKind,
    payload: Vec<u8>,
    operation: &str,
) -> Result<()> {
    let to = match to {
        Receiver::All => None,
        // No connection has the default id. Guests can take any text from a client's arguments.
        Receiver::Connection(id) => Some(ConnectionId::parse(&id).unwrap_or_default()),
    };
    let notice = Emitted::for_connections(to, kind, payload.into());

    let Some(output) = data.access.task().map(|task| task.output.clone()) else {
        return Ok(data.bound_object(operation)?.emit(notice)?);
    };
    check_payload(&notice.payload, OUTPUT_PIECE_BYTES_MAX, operation)?;
    let sent = output.send(notice).await;
    Ok(sent.map_err(|_| internal("the task is being stopped"))?)
}
