"""A folder of exports over time: its total is right, or a question or a warning names the file that is amiss."""

from __future__ import annotations

import random
import re
import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Any

import httpx
import pandas as pd
import pytest
import yaml

from app_framework.cli.opened_state import OpenedState
from app_framework.inference.files import folder_tree
from app_framework.inference.files.data_files import open_tables
from tests.cli.commands.opened_files import (
    correct,
    find_cube,
    list_options,
    list_warnings,
    opened as opened,
    query,
    read,
    refuse,
    run_saved,
)

pytestmark = pytest.mark.slow

Open = Callable[..., str]
HARMLESS = ("new", "re-saved", "respelled", "late")
FAULTS = ("corrected", "repriced", "overlapping", "renamed", "nested", "status", "empty", "short", "padded", "skipped")
ASKED = ("corrected", "repriced", "overlapping", "renamed", "nested", "status")
EVENTS = (*HARMLESS, *FAULTS)


def make_month(month: int, seed: int = 0) -> pd.DataFrame:
    rng = random.Random(100 * seed + month)
    days = pd.date_range(f"2024-{month:02}-01", periods=28)
    return pd.DataFrame(
        {
            "invoice_id": [1000 * month + day.day for day in days],
            "day": days,
            "region": rng.choices(["north", "south", "west"], k=28),
            "amount": [rng.randrange(4, 20_000) / 4 for _ in days],
        }
    )


def export(rows: pd.DataFrame, name: str, **options: Any) -> None:
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    rows.to_csv(name, index=False, **{"date_format": "%m/%d/%Y", **options})


def export_months(*months: int, name: str = "sales/sales-2024-{:02}.csv") -> list[str]:
    for month in months:
        export(make_month(month), name.format(month))
    return [*map(name.format, months)]


def edit_application(edit: Callable[[Any], object]) -> None:
    file = Path("shop/application.yml")
    document = yaml.safe_load(file.read_text())
    edit(document)
    file.write_text(yaml.safe_dump(document, sort_keys=False))


def sum_months(client: httpx.Client) -> tuple[dict[int, float], str]:
    rows = query(client, "amount", levels=["day_month"])
    return {row[-2]: row[-1] for row in rows}, " ".join(list_warnings(client))


def sum_or_ask(client: httpx.Client) -> tuple[dict[int, float], str]:
    """Return the totals with the warnings, or else no totals and the questions."""
    is_open = "questions" in client.get(f"/studio/cubes/{find_cube(client)}/overview?format=json").json()
    return ({}, refuse(client)) if is_open else sum_months(client)


def start_shop() -> tuple[dict[int, float], str]:
    with run_saved(Path("shop").absolute()) as client:
        return sum_or_ask(client)


def deliver(event: str, months: list[pd.DataFrame], rng: random.Random) -> str:
    """Write the last month. Return the file that makes the total wrong, or else a word of the warning, if any."""
    rows = months[-1]
    stem = f"sales/2024/sales-2024-{len(months):02}"
    name = f"{stem}.csv"
    if event == "new":
        export(rows, name)
        return ""
    if event == "re-saved":
        export(rows, name, sep=";", decimal=",", date_format=rng.choice(["%d.%m.%Y", "%d.%m.%y", "%Y-%m-%d"]))
        return ""
    if event == "respelled":
        export(rows.rename(columns={"invoice_id": rng.choice(["Invoice ID", "InvoiceId", "invoice id"])}), name)
        return ""
    if event == "late":
        rows.loc[0, "day"] = rng.choice(months[:-1]).day.iloc[-1]
        export(rows, name)
        return ""
    if event == "skipped":
        export(make_month(len(months) + 1), f"sales/2024/sales-2024-{len(months) + 1:02}.csv")
        return f"{rows.day.iloc[0]:%B %Y}"
    if event == "padded":
        export(rows.assign(region=rows.region.str.ljust(8)), name)
        return "region"
    if event == "empty":
        export(rows.head(0), name)
    elif event == "short":
        export(rows.head(rng.randint(3, 12)), name, date_format="%d/%m/%Y")
    elif event == "status":
        export(pd.concat([rows, months[-2].tail(rng.randint(1, 14)).assign(region="moved")]), name)
    elif event in ("corrected", "repriced"):
        is_wrong = rows.index < (3 if event == "corrected" else len(rows))
        export(rows.assign(amount=rows.amount + is_wrong), name)
        name = stem + rng.choice([" (1).csv", "-corrected.csv", "_v2.csv"])
        export(rows.sort_values("amount"), name)
    elif event == "overlapping":
        export(pd.concat([rows, months[-2].tail(rng.randint(1, 14))]), name)
    elif event == "renamed":
        export(rows.rename(columns={"region": "area"}), name)
    else:
        name = f"{stem}/{'export/' * rng.randrange(2)}{Path(name).name}"
        export(rows, name)
    return name


@pytest.mark.usefixtures("folder")
@pytest.mark.parametrize(
    ("seed", "is_saved"),
    [(0, True), (1, False), *(pytest.param(seed, seed % 4 > 1, marks=pytest.mark.acceptance) for seed in range(2, 10))],
)
def test_after_each_of_twelve_months_the_total_is_right_or_a_warning_names_the_file(
    opened: Open, seed: int, is_saved: bool
) -> None:
    """The user repairs each fault before the next month, so that no old warning excuses a new fault."""
    rng = random.Random(seed)
    events = [*EVENTS[seed % 2 :: 2], *rng.choices(EVENTS, k=3)]
    rng.shuffle(events)
    if events[0] == "short":  # a single neighbour with other dates is a doubtful notation instead
        events.reverse()
    months = []
    for month, event in enumerate(["new", *events, "re-saved"], 1):
        months.append(make_month(month, seed))
        culprit = deliver(event, months, rng)
        if month == 1:
            opened("sales", "--save", "shop")
        totals, warnings = start_shop() if is_saved else read(opened, "sales", visit=sum_or_ask)[1]
        if culprit:
            assert (not totals) == (event in ASKED), event
            assert Path(culprit).name in warnings, event
            if event == "skipped":
                Path(f"sales/2024/sales-2024-{month + 1:02}.csv").unlink()
            Path(culprit).unlink(missing_ok=True)
            deliver("new", months, rng)
        else:
            rows = pd.concat(months)
            assert (totals, warnings) == (rows.groupby(rows.day.dt.month).amount.sum().to_dict(), ""), event


@pytest.mark.usefixtures("folder")
def test_the_level_file_separates_files_that_are_added_up(opened: Open) -> None:
    actual = make_month(1)
    budget = make_month(1, seed=1)
    export(actual, "figures/actual.csv")
    export(budget, "figures/budget.csv")
    export(make_month(2), "figures/outlook.csv")
    printed = opened("figures")
    (options,) = list_options(printed, "--accept")
    rows = read(opened, "figures", *options, visit=lambda client: query(client, "amount", levels=["file"]))[1]
    assert rows[:2] == [["actual.csv", actual.amount.sum()], ["budget.csv", budget.amount.sum()]]
    (warning,) = re.findall("added up[?]\n  (.*)", printed)
    assert warning == (
        "actual.csv and budget.csv are added up, although their periods overlap. To tell them apart, group or filter"
        " by the level File"
    )


@pytest.mark.usefixtures("folder")
def test_shared_rows_are_counted_across_notations_and_columns_but_not_within_a_file(opened: Open) -> None:
    january = make_month(1).assign(file="own")
    export(pd.concat([january, january.head(2)]), "sales/1.csv")
    export(pd.concat([make_month(2), january.tail(5)]).assign(note="x"), "sales/2.csv", sep=";", decimal=",")
    printed = opened("sales")
    assert list_options(printed, "--skip") == [], "each file has rows of its own"
    (options,) = list_options(printed, "--accept")
    rows = read(opened, "sales", *options, visit=lambda client: query(client, "sales", levels=["file_2"]))[1]
    assert rows == [["1.csv", 30], ["2.csv", 33]]
    assert "1.csv and 2.csv share 5 rows, which are counted twice" in printed


@pytest.mark.usefixtures("folder")
def test_the_advice_for_a_renamed_column_can_be_pasted(opened: Open) -> None:
    export_months(1, 2)
    opened("sales", "--save", "shop")
    for month in (3, 4):
        export(make_month(month).rename(columns={"region": "Sales Area"}), f"sales/sales-2024-{month:02}.csv")
    expected = {month: make_month(month).amount.sum() for month in range(1, 5)}, ""

    (advice,) = re.findall("`(columns: .*?)`", start_shop()[1])
    edit_application(lambda document: document["database"]["tables"]["sales"].update(yaml.safe_load(advice)))
    assert start_shop() == expected

    printed = opened("sales")
    assert "--reference" not in printed
    options = shlex.split(re.findall("--set .*", printed)[0])
    assert read(opened, "sales", *options, "--save", "shop", "--overwrite", visit=sum_months)[1] == expected
    assert start_shop() == expected


@pytest.mark.usefixtures("folder")
@pytest.mark.parametrize("name", ["sales [1]/sales-2024-{:02}.csv", "sales/2024-{:02}/export.csv"])
def test_a_series_that_the_shell_has_listed_grows(opened: Open, name: str) -> None:
    assert "will also read new files" in opened(*export_months(1, 2, name=name), "--save", "shop")
    export_months(11, name=name)
    assert [*start_shop()[0]] == [1, 2, 11]
    deeper = Path(name.format(12))
    export(make_month(12), str(deeper.parent / "unpacked" / deeper.name))
    totals, questions = start_shop()
    assert not totals
    assert f"unpacked/{deeper.name} is not read" in questions


@pytest.mark.usefixtures("folder")
def test_a_fixed_list_without_a_file_column_reads_nothing_more_and_warns(opened: Open) -> None:
    """Earlier releases have saved such applications."""
    names = export_months(1, 2, 3)
    assert "will read only these 2 files" in opened(*names[:2], "--save", "shop")
    edit_application(lambda document: document["database"]["tables"]["sales"]["source"].pop("file-column"))
    edit_application(lambda document: document["schemas"]["Data"]["cubes"]["sales"]["dimensions"].pop("File"))
    export(pd.concat([make_month(2), make_month(1).tail(3)]), names[1])
    export(make_month(4), "sales/latest.csv")
    Path("sales/staff.csv").write_text("name,age\nAna,30\n")
    questions = start_shop()[1]
    assert "sales-2024-01.csv and sales-2024-02.csv share 3 rows" in questions
    accepted = re.findall("shared-rows-[0-9a-f]+", questions)
    edit_application(lambda document: document["opened"].update({"accepted-warnings": accepted}))
    totals, warnings = start_shop()
    assert [*totals] == [1, 2]
    assert warnings.startswith("latest.csv, sales-2024-03.csv are not read")


@pytest.mark.usefixtures("folder")
@pytest.mark.parametrize(
    ("months", "named"),
    [
        ({"export1": 1, "export2": 2, "export3": 2}, ["export2.csv and export3.csv"]),
        ({"2024-03-01": 2, "2024-03-05": 2}, ["2024-03-01.csv and 2024-03-05.csv"]),
        ({"store1": 1, "store2": 1, "store3": 1}, []),
        ({"first": 1, "second": 2, "second again": 2}, ["second again.csv and second.csv"]),
    ],
)
def test_other_dates_neither_hide_nor_feign_a_repeated_period(
    opened: Open, months: dict[str, int], named: list[str]
) -> None:
    for number, (name, month) in enumerate(months.items(), 1):
        rows = make_month(month, number).assign(exported=f"2024-06-0{number}", born=["1960-01-01", "1999-01-01"] * 14)
        export(rows.assign(due=rows.day + pd.to_timedelta([0, 10] * 14, unit="D")), f"sales/{name}.csv")
    assert re.findall("added up[?]\n  (.*) are added up", opened("sales")) == named


def test_the_search_for_deeper_files_ends_and_says_so(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    export_months(1)
    export(make_month(2), "sales/a/b/c/late.csv")
    (folder / "sales/a/b/loop").symlink_to(folder / "sales", target_is_directory=True)
    (remark,) = open_tables(["sales"], []).remarks
    assert "are not opened: late.csv. " in remark
    monkeypatch.setattr(folder_tree, "FOLDERS_MAX", 2)
    (remark,) = open_tables(["sales"], []).remarks
    assert remark.endswith("folders, before a/b")


@pytest.mark.usefixtures("folder")
def test_a_value_that_does_not_fit_is_named_with_its_file(opened: Open) -> None:
    export_months(1)
    export(make_month(2).assign(amount=["many", *range(27)]), "sales/sales-2024-02.csv")

    def retype(client: httpx.Client) -> list[str]:
        correct(client, types=[{"table": "sales", "column": "amount", "type": "number"}])
        return list_warnings(client)

    printed, (warning,) = read(opened, "sales", visit=retype)
    assert "\n  sales-2024-02.csv: column 'amount' is text because of 'many'" in printed
    assert warning.endswith("counts as missing (in sales-2024-02.csv).")


@pytest.mark.usefixtures("folder")
def test_names_of_joined_fields_are_not_clipped_unless_stored_work_uses_them(opened: Open) -> None:
    export(make_month(1).assign(customer_status_id=[1, 2] * 14), "data/sales.csv")
    Path("data/customer_status.csv").write_text("id,label\n1,new\n2,loyal\n")

    def group(client: httpx.Client) -> list[Any]:
        return query(client, "sales", levels=["customer_status_label"])

    assert read(opened, "data", visit=group)[1] == [["loyal", 14], ["new", 14]]
    key = ("field", "sales", "level", "customer_statu_label")
    OpenedState(["data"], is_fresh=False).model.update({key: {"caption": "Loyalty"}})
    printed = opened("data")
    assert "Loyalty" in printed
    assert "skipped" not in printed


@pytest.mark.usefixtures("folder")
def test_a_further_file_changes_the_warnings_also_beyond_their_limit() -> None:
    for month in range(13):
        extra = {f"note_{number}": "x" for number in range(1, 13) if number != month}
        export(make_month(1).assign(**extra), f"sales/sales-2024-{month:02}.csv")
    remarks = open_tables(["sales"], []).remarks
    Path("sales/sales-2024-12.csv").unlink()
    assert open_tables(["sales"], []).remarks != remarks
    assert len(remarks) == 10


@pytest.mark.usefixtures("folder")
def test_rows_are_shared_although_each_file_has_its_time_of_export(opened: Open) -> None:
    for month in (2, 3, 4):
        rows = pd.concat([make_month(month - 1).tail(3), make_month(month)])
        export(rows.assign(exported=f"2024-{month + 1:02}-02 08:15"), f"sales/{month}.csv")
    assert "3.csv and 4.csv share 3 rows" in opened("sales")


@pytest.mark.usefixtures("folder")
def test_versions_of_a_file_are_no_series(opened: Open) -> None:
    for version in (1, 2):
        export(make_month(1, version), f"plans/plan_v{version}.csv")
    assert "plan_v1.csv and plan_v2.csv are added up" in opened("plans")


@pytest.mark.usefixtures("folder")
def test_a_copy_that_prevents_a_join_is_named(opened: Open) -> None:
    export_months(1, 2, name="shop/invoices-{}.csv")
    export(make_month(2), "shop/invoices-2 (1).csv")
    lines = [make_month(month)[["invoice_id"]].assign(quantity=count) for month in (1, 2) for count in (1, 2, 3)]
    export(pd.concat(lines), "shop/lines.csv")
    assert "invoices-2 (1).csv and invoices-2.csv share 28 rows" in opened("shop")
