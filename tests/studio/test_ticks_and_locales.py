"""The ticks of value axes, and typed numbers in several locales."""

import pytest

from tests.studio.scripts import ScriptError, run_scripts

pytestmark = pytest.mark.slow
BUILD = """{
  const field = { name: "orders", caption: "Orders", role: "measure", type: "double", format };
  const shared = { field, base: field, incomplete: [], addsUp: true, color: "#000000" };
  const series = columns.map((values, at) => ({ ...shared, name: `${at}`, path: [at], values, exact: values }));
  const chart = { names: columns[0].map((_, at) => `${at}`), levels: [field], series, notes: [] };
  const { data, layout } = buildFigure(kind, chart, 600, 300);
  const { tickvals, ticktext } = kind === "heat" ? data[0].colorbar : layout[kind === "horizontal" ? "xaxis" : "yaxis"];
  return tickvals.map((value, at) => [value, ticktext[at]]);
}"""


@pytest.fixture(scope="module")
def scripts():
    with run_scripts("charts/figure", "pivot/model/format", "pivot/model/language", "pivot/table/export") as evaluate:
        yield evaluate


def list_labels(scripts, kind, columns, least, most, pattern=None):
    scripts("useLanguage({})")
    ticks = scripts(BUILD, kind=kind, columns=columns, format=pattern)
    return [label for value, label in ticks if least <= value <= most]


@pytest.mark.parametrize("kind", ["line", "area", "bar", "stacked", "horizontal", "heat"])
def test_a_small_count_has_whole_ticks(scripts, kind):
    assert list_labels(scripts, kind, [[0, 1, 1]], 0, 1) == ["0", "1"]


@pytest.mark.parametrize(
    ("kind", "columns", "pattern", "least", "most", "labels"),
    [
        ("bar", [[9_000, 11_000]], None, 0, 11_000, ["0", "5K", "10K"]),
        ("line", [[9_990, 10_010]], None, 9_990, 10_010, ["9,990", "9,995", "10,000", "10,005", "10,010"]),
        ("stacked", [[1, 1]] * 12, None, 0, 12, ["0", "5", "10"]),
        ("bar", [[0.25, 0.9]], None, 0, 0.9, ["0", "0.2", "0.4", "0.6", "0.8"]),
        ("bar", [[0, 1]], "0%", 0, 0.5, ["0%", "20%", "40%"]),
    ],
)
def test_ticks_are_round_and_tell_values_apart(scripts, kind, columns, pattern, least, most, labels):
    assert list_labels(scripts, kind, columns, least, most, pattern) == labels


@pytest.mark.parametrize("locale", ["en-IN", "hi", "en-US", "de-AT", "de-CH", "fr", "es", "ar-EG-u-nu-latn"])
def test_a_number_can_be_typed_as_the_table_prints_it(scripts, locale):
    scripts("useLanguage({ locale })", locale=locale)
    field = {"role": "measure", "type": "double", "format": "#,##0.00"}
    numbers = [12.5, 1_234.5, 123_456, 1_234_567.5, -12_345_678_901.25]
    read = scripts("numbers.map((each) => readNumber(writerOf(field)(each), field))", numbers=numbers, field=field)
    assert [*map(float, read)] == numbers


def test_a_date_is_isolated_on_a_page_but_not_in_a_file(scripts):
    scripts("useLanguage({ locale: 'ar-EG' })")
    field = {"role": "level", "type": "date", "format": "%d %B %Y"}
    assert scripts("writerOf(field)('2027-01-05')", field=field) == "\u206705 يناير 2027\u2069"
    layout = {"rows": [], "columns": ["day"], "values": ["day"]}
    columns = "[{ measure: 0, member: { depth: 1, parent: { depth: 0 }, path: ['2027-01-05'] } }]"
    table = f"{{ layout, rows: [], columns: {columns}, fields: new Map([['day', field]]) }}"
    assert scripts(f"sheetOf({table}).heads", layout=layout, field=field) == [["05 يناير 2027"]]


@pytest.mark.parametrize(("locale", "typed"), [("en-US", "12,34,567"), ("en-IN", "12,34"), ("en-IN", "1,234,56,789")])
def test_other_groups_of_digits_are_refused(scripts, locale, typed):
    scripts("useLanguage({ locale })", locale=locale)
    with pytest.raises(ScriptError, match="is not a number"):
        scripts("readNumber(typed, { type: 'double' })", typed=typed)
