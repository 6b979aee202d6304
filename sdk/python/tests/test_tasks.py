import unittest
from dataclasses import dataclass
from datetime import timedelta

from oprc_sdk import (
    CallError,
    Flow,
    MethodError,
    Outcome,
    current_task,
    emit,
    message,
    signal,
    start_task,
    task,
    workflow,
)
from oprc_sdk.classes import parameters_of, with_module_tasks
from oprc_sdk.declarations import Interface
from oprc_sdk.outcomes import returned_error


@task
def generate(prompt: str) -> str:
    emit("token", prompt)
    return f"{prompt} {current_task().attempt}"


@dataclass
class Chat:
    answer: str = ""

    def ask(self, prompt: str) -> str:
        start_task(generate, reply=self.answered)(prompt)
        message(Chat, "other", reply=self.answered).ask(prompt)
        signal("asked", prompt)
        return "asked"

    def answered(self, outcome: Outcome[str]) -> None:
        self.answer = outcome.value

    @workflow
    async def approve(self, flow: Flow, amount: int) -> None: ...


class TasksTest(unittest.TestCase):
    def test_unit_test_runs_the_task_and_its_reply_by_hand(self) -> None:
        chat = Chat()
        self.assertEqual((chat.ask("hi"), chat.answer), ("asked", ""))
        chat.answered(Outcome("answer", generate("hi")))
        self.assertEqual(chat.answer, "hi 1")

    def test_declarations_have_the_tasks_of_the_module_and_no_flow(self) -> None:
        interface = Interface("Chat", with_module_tasks(Chat))
        self.assertIn("%approve: func(%amount: s64)", interface.text())
        methods = interface.entry()["methods"]
        self.assertTrue(methods["generate"]["task"] and methods["approve"]["workflow"])

    def test_mistakes_are_rejected_before_anything_starts(self) -> None:
        mistakes = {
            "make it a static method": lambda: task(Chat.ask),
            "async def ask": lambda: workflow(Chat.ask),
            "print is no task": lambda: start_task(print),
            "`reply` is a method": lambda: start_task(generate, reply=Chat().ask),
            "due at once": lambda: message(Chat, "a", reply=Chat().answered, delay=timedelta(1)),
            "names the outcome": lambda: message(Chat, "a", key="k"),
            "same name as Other.generate": lambda: with_module_tasks(
                type("Other", (), {"generate": 0})
            ),
        }
        for text, mistake in mistakes.items():
            with self.subTest(text), self.assertRaisesRegex(TypeError, text):
                mistake()

    def test_reply_without_its_declared_result_is_rejected(self) -> None:
        [parameter] = parameters_of(Chat, "answered")
        with self.assertRaisesRegex(TypeError, "expected string, found None"):
            parameter.annotation("key", None, None).outcome()

    def test_error_gets_a_class_only_if_one_has_its_name(self) -> None:
        tagged = {"$type": "Twin", "$value": 1}
        unknown = returned_error("call", tagged)
        self.assertEqual((type(unknown), unknown.payload), (CallError, tagged))
        twins = [type("Twin", (MethodError,), {})]
        self.assertIsInstance(returned_error("call", tagged), twins[0])
        twins.append(type("Twin", (MethodError,), {}))
        with self.assertRaisesRegex(TypeError, "several subclasses"):
            returned_error("call", tagged)
