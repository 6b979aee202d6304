import unittest

from oprc_sdk.classes import class_for_call


class Sensor:
    def report(self) -> None: ...

    def count(self) -> None: ...


class Alerts:
    def count(self) -> None: ...

    def total(self) -> None: ...


class ClassesTest(unittest.TestCase):
    def test_method_belongs_to_the_deployed_class(self) -> None:
        classes = [Sensor, Alerts]
        self.assertIs(class_for_call(classes, "count", "Sensor"), Sensor)
        self.assertIs(class_for_call(classes, "count", "Alerts"), Alerts)
        with self.assertRaisesRegex(AttributeError, "Alerts has no method report"):
            class_for_call(classes, "report", "Alerts")

    def test_only_a_single_class_has_functions(self) -> None:
        self.assertIs(class_for_call([Alerts], "total", None), Alerts)
        with self.assertRaisesRegex(AttributeError, "total needs an object"):
            class_for_call([Sensor, Alerts], "total", None)

    def test_single_class_has_any_name(self) -> None:
        self.assertIs(class_for_call([Sensor], "report", "Thermometer"), Sensor)


if __name__ == "__main__":
    unittest.main()
