//! Makes each `self.field = value` visible to the SDK, because an assignment ends the field's
//! expiry, and a change inside the value does not.

use syn::ext::IdentExt as _;
use syn::visit_mut::{self, VisitMut};
use syn::{Expr, ExprAssign, ImplItem, Item, ItemImpl, Member, parse_quote};

use crate::types::Borrow;

/// Rewrites the assignments in the functions that take `&mut self`.
pub(super) fn observe(block: &mut ItemImpl) {
    for item in &mut block.items {
        if let ImplItem::Fn(function) = item
            && function.sig.constness.is_none()
            && let Some(receiver) = function.sig.receiver()
            && Borrow::of_receiver(receiver) == Some(Borrow::Mutable)
        {
            Assignments.visit_block_mut(&mut function.block);
        }
    }
}

struct Assignments;

impl VisitMut for Assignments {
    fn visit_expr_assign_mut(&mut self, assignment: &mut ExprAssign) {
        visit_mut::visit_expr_assign_mut(self, assignment);
        if let Expr::Field(field) = &*assignment.left
            && let Member::Named(name) = &field.member
            && matches!(&*field.base, Expr::Path(base) if base.path.is_ident("self"))
        {
            let key = name.unraw().to_string();
            *assignment.left = parse_quote!(*::oprc::__private::assigned(#key, &mut #field));
        }
    }

    /// A nested item has another `self`.
    fn visit_item_mut(&mut self, _: &mut Item) {}
}
