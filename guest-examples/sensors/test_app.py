import pytest

from app import Alerts, Sensor, State
from oprc_sdk import MethodError


def test_state_follows_the_readings() -> None:
    sensor = Sensor(lowest=10, highest=20)
    assert sensor.state() == "new"
    assert [sensor.report(celsius) for celsius in (9.9, 10, 20, 20.1)] == [
        "cold",
        "normal",
        "normal",
        "hot",
    ]
    sensor.miss()
    assert sensor.state() == "silent"


def test_new_range_applies_to_the_last_reading() -> None:
    sensor = Sensor()
    assert sensor.configure(0, 50, 60) == "new"
    assert sensor.report(45) == "normal"
    assert sensor.configure(0, 40, 60) == "hot"
    with pytest.raises(MethodError, match="not below"):
        sensor.configure(40, 40, 60)


def test_impossible_readings_are_errors() -> None:
    assert Sensor().report(-273.15) == "cold"
    for celsius in (-273.16, float("nan")):
        with pytest.raises(MethodError, match="absolute zero"):
            Sensor().report(celsius)


def test_alert_ends_when_the_sensor_is_normal() -> None:
    alerts = Alerts()
    alerts.update("oven", State.HOT)
    alerts.update("oven", State.SILENT)
    assert alerts.active() == ["oven is silent"]
    alerts.update("oven", State.NORMAL)
    alerts.update("oven", State.NORMAL)
    assert alerts.active() == []
