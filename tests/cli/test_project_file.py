"""`pyproject.toml` names the application of the commands that are given none."""

import pytest

MAIN = "from app_framework import Application\napp = Application('named-here')\nother = Application('argument')\n"


@pytest.fixture
def project(af, folder):
    (folder / "named_project.py").write_text(MAIN)
    (folder / "pyproject.toml").write_text('[tool.app-framework]\napp = "named_project:app"\n')
    return af


def test_the_entry_is_the_default_and_an_argument_wins(project):
    assert "named-here" in project("config", "show", "app.name").output
    assert "argument" in project("config", "show", "app.name", "named_project:other").output


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ('[tool.app-framework]\napp = "absent:app"', "absent:app is that of `app` under [tool.app-framework]"),
        ('[tool.app-framework]\napplication = "named_project:app"', "does not name an application as `app`"),
        ("[tool.app-framework]\napp = 1", "does not name an application as `app`"),
        ('[tool.app_framework]\napp = "named_project:app"', "Call it [tool.app-framework]"),
        ("[tool.app-framework]\napp = named_project:app", "is not valid TOML"),
    ],
)
def test_an_entry_that_cannot_be_used_is_refused(project, folder, text, told):
    (folder / "pyproject.toml").write_text(text)
    done = project("config", "show", "app.name")
    assert (done.exit_code, told in " ".join(done.output.split())) == (1, True), done.output


def test_a_file_without_the_entry_changes_nothing_even_if_it_is_broken(project, folder):
    (folder / "pyproject.toml").write_text("[tool.other")
    assert "name: application" in project("config", "show", "app.name").output
