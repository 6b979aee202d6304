//! The protobuf form of a [`CatalogView`]. `prost` derives repeated fields only for vectors, which
//! cannot share their classes.

use std::sync::Arc;

use bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType, message, skip_field, uint64};
use prost::{DecodeError, Message};

use super::class::Class;
use super::view::CatalogView;

const REVISION: u32 = 1;
const NODES: u32 = 2;
const GRIDS: u32 = 3;
const CLASSES: u32 = 4;
const FOUNDING: u32 = 5;
const KEYS: u32 = 6;
const SUSPENSIONS: u32 = 7;

impl Message for CatalogView {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        // Without `..`, so that a new field is not forgotten.
        let Self {
            revision,
            nodes,
            grids,
            classes,
            founding,
            keys,
            suspensions,
        } = self;
        if *revision != 0 {
            uint64::encode(REVISION, revision, buf);
        }
        message::encode_repeated(NODES, nodes, buf);
        message::encode_repeated(GRIDS, grids, buf);
        for class in classes.iter() {
            message::encode(CLASSES, &**class, buf);
        }
        message::encode_repeated(FOUNDING, founding.as_slice(), buf);
        message::encode_repeated(KEYS, keys, buf);
        message::encode_repeated(SUSPENSIONS, suspensions, buf);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        match tag {
            REVISION => uint64::merge(wire_type, &mut self.revision, buf, context),
            NODES => message::merge_repeated(wire_type, &mut self.nodes, buf, context),
            GRIDS => message::merge_repeated(wire_type, &mut self.grids, buf, context),
            CLASSES => {
                // From a copy: otherwise its `Bytes` fields keep the whole message for as long as
                // the class is deployed.
                let mut encoded = Vec::<u8>::new();
                prost::encoding::bytes::merge(wire_type, &mut encoded, buf, context)?;
                let class = Class::decode(encoded.as_slice())?;
                self.classes.put(Arc::new(class));
                Ok(())
            }
            FOUNDING => message::merge(
                wire_type,
                self.founding.get_or_insert_default(),
                buf,
                context,
            ),
            KEYS => message::merge_repeated(wire_type, &mut self.keys, buf, context),
            SUSPENSIONS => message::merge_repeated(wire_type, &mut self.suspensions, buf, context),
            _ => skip_field(wire_type, tag, buf, context),
        }
    }

    fn encoded_len(&self) -> usize {
        let revision = match self.revision {
            0 => 0,
            revision => uint64::encoded_len(REVISION, &revision),
        };
        let classes = self
            .classes
            .iter()
            .map(|class| message::encoded_len(CLASSES, &**class));
        revision
            + message::encoded_len_repeated(NODES, &self.nodes)
            + message::encoded_len_repeated(GRIDS, &self.grids)
            + classes.sum::<usize>()
            + message::encoded_len_repeated(FOUNDING, self.founding.as_slice())
            + message::encoded_len_repeated(KEYS, &self.keys)
            + message::encoded_len_repeated(SUSPENSIONS, &self.suspensions)
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::access::ApiKey;
    use crate::catalog::{Founding, Grid, Node, Suspension};

    /// The form that prost derives.
    #[derive(Clone, PartialEq, prost::Message)]
    struct DerivedView {
        #[prost(uint64, tag = "1")]
        revision: u64,
        #[prost(message, repeated, tag = "2")]
        nodes: Vec<Node>,
        #[prost(message, repeated, tag = "3")]
        grids: Vec<Grid>,
        #[prost(message, repeated, tag = "4")]
        classes: Vec<Class>,
        #[prost(message, optional, tag = "5")]
        founding: Option<Founding>,
        #[prost(message, repeated, tag = "6")]
        keys: Vec<ApiKey>,
        #[prost(message, repeated, tag = "7")]
        suspensions: Vec<Suspension>,
    }

    #[test]
    fn encoding_equals_the_derived_one() {
        let class = |name: &str| Class {
            name: name.to_owned(),
            ..Class::default()
        };
        let full = DerivedView {
            revision: 300,
            nodes: vec![Node::default(); 3],
            grids: vec![Grid::default(); 4],
            classes: vec![class("A"), class("B")],
            founding: Some(Founding::default()),
            keys: vec![ApiKey::default(); 5],
            suspensions: vec![Suspension::default(); 6],
        };
        for derived in [full, DerivedView::default()] {
            let bytes = derived.encode_to_vec();
            let unknown_field = [8 << 3, 1];
            let view = CatalogView::decode(&*[&bytes[..], &unknown_field].concat()).unwrap();
            assert!(
                view.classes
                    .iter()
                    .map(|class| &**class)
                    .eq(&derived.classes)
            );
            assert_eq!(view.encoded_len(), bytes.len());
            assert_eq!(view.encode_to_vec(), bytes);
        }
    }

    #[test]
    fn decoded_class_does_not_keep_the_message() {
        let class = Class {
            digest: vec![7; 32].into(),
            ..Class::default()
        };
        let view = CatalogView {
            classes: [class].into(),
            ..CatalogView::default()
        };
        let encoded = bytes::Bytes::from(view.encode_to_vec());
        let decoded = CatalogView::decode(encoded.clone()).unwrap();
        assert!(encoded.is_unique());
        assert_eq!(decoded, view);
    }
}
