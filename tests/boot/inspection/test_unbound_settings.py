"""The start names a settings object that a module creates itself, if it lacks a configured value."""

SETTINGS = """
from app_framework import ConfigProperties

class ShopProperties(ConfigProperties, prefix="shop"):
    tax_rate: int = 0

settings = ShopProperties()
"""


def test_such_an_object_gets_one_warning_if_a_key_is_set(project):
    project.write(
        {
            "main.py": "app = Application(scan='shop')",
            "shop/__init__.py": "",
            "shop/config.py": SETTINGS,
            "shop/prices.py": "from shop.config import settings\n@component\nclass Prices: ...",
        }
    )
    assert project.runner().prepare().wiring.warnings == ()
    (warning,) = project.runner().properties({"shop.tax-rate": 19}).prepare().wiring.warnings
    assert warning.startswith("shop.config.settings (config.py:")
    assert "configured value of shop.tax-rate" in warning
    assert "Inject the class" in warning
