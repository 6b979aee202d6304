import unittest
from dataclasses import dataclass, field

from oprc_sdk import FieldList
from oprc_sdk.state import ObjectState, StateModel

from .memory_fields import MemoryFields


@dataclass
class Job:
    name: str


@dataclass
class Worker:
    queue: FieldList[str] = field(default_factory=FieldList)
    jobs: FieldList[Job] = field(default_factory=FieldList)


class FieldListTest(unittest.TestCase):
    def setUp(self) -> None:
        self.fields = MemoryFields()
        self.worker = ObjectState(StateModel(Worker), self.fields).instance

    def stored(self) -> list[str]:
        return [f"{key}={text}" for key, text in self.fields.texts().items()]

    # The SDKs for Rust and TypeScript have the same test.
    def test_list_has_the_layout_of_all_languages(self) -> None:
        queue = self.worker.queue
        queue.append("b")
        queue.appendleft("a")
        self.assertEqual(self.stored(), ['queue/-1="a"', 'queue/0="b"', "queue/bounds=[-1,1]"])
        self.assertEqual([queue.pop(), queue.popleft()], ["b", "a"])
        self.assertRaises(IndexError, queue.pop)
        self.assertRaises(IndexError, queue.popleft)
        self.assertEqual((len(queue), self.stored()), (0, []))

    def test_indexes_begin_at_the_first_element_and_negative_ones_at_the_end(self) -> None:
        queue = self.worker.queue
        for letter in "lkjihgfedcba":
            queue.appendleft(letter)
        queue[11] = "z"
        self.assertEqual("".join(queue), "abcdefghijkz")
        self.assertEqual([queue[0], queue[-12], queue[-2:]], ["a", "a", ["k", "z"]])
        for index in (12, -13):
            self.assertRaises(IndexError, queue.__getitem__, index)
            self.assertRaises(IndexError, queue.__setitem__, index, "x")

    def test_elements_come_back_with_their_type(self) -> None:
        self.worker.jobs.append(Job("a"))
        self.assertEqual(list(self.worker.jobs), [Job("a")])

    def test_loop_skips_the_elements_that_it_has_removed(self) -> None:
        queue = self.worker.queue
        for letter in "abc":
            queue.append(letter)
        self.assertEqual([letter + queue.pop() for letter in queue], ["ac", "bb"])


if __name__ == "__main__":
    unittest.main()
