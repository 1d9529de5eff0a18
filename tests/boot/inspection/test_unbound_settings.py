"""The start refuses a settings object that a module creates itself, if it lacks a configured value."""

import pytest

pytestmark = pytest.mark.promise

SETTINGS = """
import functools

class ShopProperties(ConfigProperties, prefix="shop"):
    export_key: str = "dev"

"""
KEEPS_INJECTED = """
@component
class Export:
    def __init__(self, injected: ShopProperties):
        global settings
        settings = injected
"""
CONFIGURED = {"shop.export-key": "a-made-up-key"}


def write(project, code):
    prices = "from shop.config import *\n@component\nclass Prices: ..."
    project.write(
        {"main.py": "app = Application(scan='shop')", "shop/config.py": SETTINGS + code, "shop/prices.py": prices}
    )


@pytest.mark.parametrize(
    ("code", "subject"),
    [
        ("settings = ShopProperties()", "shop.config.settings (config.py:7)"),
        ("settings = ShopProperties(export_key='other')", "shop.config.settings (config.py:7)"),
        ("KEY = ShopProperties().export_key", "ShopProperties() in shop.config (config.py:7)"),
        ("signer = dict(settings=ShopProperties())", "ShopProperties() in shop.config (config.py:7)"),
        ("@functools.cache\ndef get(): return ShopProperties()", "ShopProperties() in shop.config (config.py:8)"),
        ("class Export:\n    settings = ShopProperties()", "ShopProperties() in shop.config (config.py:8)"),
    ],
)
def test_such_an_object_stops_the_start_if_a_key_is_set(project, code, subject):
    write(project, code)
    assert project.runner().prepare().wiring.warnings == ()
    runner = project.runner().properties({**CONFIGURED, "app.ignore-warnings": ["shop.config"]})
    failure = " ".join(runner.fails().to_text().split())
    assert f"{subject} does not have the configured value of shop.export-key" in failure
    assert failure.count("does not have") == 1
    assert "Autowired[ShopProperties]" in failure
    assert "a-made-up-key" not in failure


@pytest.mark.parametrize(
    "code",
    [
        "def export(settings: ShopProperties = ShopProperties()): ...",
        KEEPS_INJECTED,
    ],
    ids=["a default of a parameter", "a variable with the injected object"],
)
def test_injected_settings_are_accepted(project, code):
    write(project, code)
    for _ in range(2):
        with project.runner().properties(CONFIGURED).run() as context:
            assert context.environment.bind(project.load("shop.config").ShopProperties).export_key == "a-made-up-key"
