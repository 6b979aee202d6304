"""Only a function imports this module, so it runs in a call."""

from oprc_sdk import context

OBJECT = context().id
