"""What an analyst does on the screens for scenarios."""

from playwright.sync_api import expect

from tests.studio.pivot_page import Pivot
from tests.studio.scenarios.bakery import PASSWORD

BY_CITY = {"rows": ["city"], "values": ["revenue"]}


def open_pivot(page, http, user="writer", cube="sales", **layout):
    url = str(http.base_url).rstrip("/")
    if user:
        page.goto(f"{url}/login?next=/login/sessions")
        page.get_by_label("Name").fill(user)
        page.get_by_label("Password").fill(PASSWORD)
        page.get_by_role("button", name="Log in").click()
        page.wait_for_url("**/login/sessions")
    return Pivot(page, url, cube).open(**layout)


def press(place, name):
    place.get_by_role("button", name=name, exact=True).click()


def edit_cell(pivot, number):
    pivot.table.get_by_text(number, exact=True).first.click()
    pivot.choose("Edit rows in a scenario")
    return pivot.page.get_by_test_id("editor")


def name_scenario(page, name):
    page.get_by_role("dialog").get_by_label("Name").fill(name)
    press(page, "Create")
    expect(page.get_by_test_id("scenario")).to_contain_text(f"Scenario {name.replace(' ', '-')}")


def scale(editor, percent, preview):
    press(editor, "Change by a percentage…")
    editor.page.get_by_label("Change in %").fill(percent)
    expect(editor.page.get_by_test_id("preview")).to_contain_text(preview)
    press(editor.page, "Apply")
    expect(editor.get_by_test_id("unsaved")).to_contain_text("Changed price")


def save(editor, told):
    press(editor, "Save")
    expect(editor.get_by_test_id("unsaved")).to_have_text(told)


def open_review(page):
    press(page, "Review…")
    return page.get_by_test_id("review")
