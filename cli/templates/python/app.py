"""A counter."""

from dataclasses import dataclass

from oprc_sdk import Access, MethodError, context, public, readonly

COUNT_MAX = 2**63 - 1


@dataclass
class MyClass:
    """The attributes of each object are stored when a method returns."""

    count: int = 0

    def authorize(self, access: Access) -> bool:
        """A signed-in user can call the `@public` methods of the object that has her id."""
        return access.user.id == context().id

    @public
    def increment(self, by: int) -> int:
        """Adds to the count and returns the new count.

        Fails if the count becomes too large; then nothing is stored.
        """
        if self.count + by > COUNT_MAX:
            raise MethodError(f"{self.count} + {by} is too large")
        self.count += by
        return self.count

    @public
    @readonly
    def value(self) -> int:
        """Returns the count; 0 for a new object."""
        return self.count
