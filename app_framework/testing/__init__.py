"""Helpers for tests of applications and starters. The framework's own tests use them, too.

def test_the_starter_backs_off():
    with ContextRunner(auto=[GreetingAutoConfiguration]).sources(MyGreeter).run() as context:
        assert isinstance(context[Greeter], MyGreeter)
"""

from app_framework._internal.lazy_exports import export_from_stub

export_from_stub(globals())
