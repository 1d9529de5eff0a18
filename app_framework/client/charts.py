"""Charts of answers for notebooks, as figures of plotly. They follow the rules of the Studio's `charts/figure.js`."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, get_args

from app_framework._internal.additivity import adds_up, read_exceptions
from app_framework._internal.text.format import FormatError, NumberFormat
from app_framework.client.errors import MissingLibraryError

if TYPE_CHECKING:
    from app_framework.client.answer import Answer, Column

ChartKind: TypeAlias = Literal["bar", "stacked", "horizontal", "line", "area", "scatter", "histogram", "heat"]
Key: TypeAlias = tuple[Any, ...]
Settings: TypeAlias = dict[str, Any]

PALETTE = (
    *("#3b7dd8", "#e07b1a", "#2a9d6f", "#c653a8", "#8a6fdf", "#1a9fb5"),
    *("#b08f12", "#d9556b", "#6b8e23", "#a9714b", "#5c7f99", "#5f6fe8"),
)
_INHERITED = re.compile(r"constructor|hasOwnProperty|isPrototypeOf|propertyIsEnumerable|to\w*String|valueOf|__\w+__")
"""The names that every object of JavaScript has. plotly.js loses members with such a label."""
GAIN = PALETTE[0]
LOSS = "#d64545"
NEUTRAL = "#8b96a5"
MEMBERS_MAX = 1_000
"""The members of a level whose positions decide their colours."""
SERIES_MAX = 12
SCALE_RATIO_MAX = 5
"""The ratio between the largest numbers of measures that share a panel."""
MARKERS_MAX = 40
DATE_PARTS = (("year",), ("year", "quarter"), ("year", "month"), ("year", "quarter", "month"))

_PART = re.compile(r"(?:[\w\"]+\.)*\"?(year|quarter|month|day)\"?(?:\(.*\))?", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class ChartModel:
    """The facts about a cube that a chart needs besides an answer."""

    fields: Mapping[str, Mapping[str, Any]]  # the descriptions of levels and measures, by each of their names
    list_members: Callable[[str], Sequence[Any]]  # returns the first members of a level
    filters: str = ""  # the filters of the query, in a few words
    notes: Sequence[str] = ()  # the rows that the query has left out


@dataclass(slots=True)
class _ChartSeries:
    name: str
    path: Key  # the members that tell it apart
    measure: Column
    exact: list[Any]
    color: str = GAIN

    @property
    def values(self) -> list[float | None]:
        return [None if value is None else float(value) for value in self.exact]

    @property
    def largest(self) -> float:
        return max((abs(value) for value in self.values if value is not None), default=0.0)


def plot_answer(answer: Answer, model: ChartModel, kind: ChartKind | None, columns: Sequence[str] | None) -> Any:
    """Return the figure for `Answer.plot`."""
    if kind is not None and kind not in get_args(ChartKind):
        raise ValueError(f"there is no chart {kind!r}; the kinds are {', '.join(get_args(ChartKind))}")
    try:
        from plotly.graph_objects import Figure
    except ModuleNotFoundError as error:
        raise MissingLibraryError(error.name or "plotly", "Charts") from error
    return Figure(_Chart(answer, model, kind, columns).build())


class _Chart:
    """The detail rows of an answer as series, and their figure."""

    def __init__(self, answer: Answer, model: ChartModel, kind: ChartKind | None, by: Sequence[str] | None) -> None:
        self._answer = answer
        self._model = model
        self._notes = [*model.notes, *answer.list_remarks()]
        self._parts: tuple[str, ...] = ()  # the parts of a date that the levels along the axis are
        self._levels = [column for column in answer.columns if column.role == "level"]
        free = [level for level in self._levels if level.name not in (by or ())]
        time = self._find_time(free)
        self._kind = kind or ("line" if time else "bar")
        self._along = free if by is not None or self._kind == "histogram" else time or free[:1]
        self._is_time = bool(time) and self._along == time and self._kind in ("line", "area", "bar", "stacked")
        self._others = [level for level in self._levels if level not in self._along]
        measures = [column for column in answer.columns if column.role != "level"]
        self._measures = [measure for measure in measures if measure.is_number and not measure.type.endswith("[]")]
        self._measures = self._measures[: {"heat": 1, "scatter": 2}.get(self._kind)]
        if left := [self._caption(measure) for measure in measures if measure not in self._measures]:
            self._notes.append(f"Not shown: {'; '.join(left)}.")
        self._points, self._series = self._read_series()
        self._names = [self._name(self._along, point) or "All" for point in self._points]

    def build(self) -> Settings:
        """Return the data and the layout of the figure."""
        if not self._series:
            raise ValueError("the answer has no numbers to draw")
        draw = {"scatter": self._draw_points, "heat": self._draw_heat}.get(self._kind, self._draw_panels)
        data, layout = draw()
        by = f" by {', '.join(map(self._caption, self._levels))}" if self._levels else ""
        lines = [_escape(text) for text in (self._model.filters, " ".join(self._notes)) if text]
        title = {
            "text": _escape(", ".join(map(self._caption, self._measures)) + by),
            "subtitle": {"text": "<br>".join(lines)},
            "x": 0.01,
        }
        look = {"template": "plotly_white", "title": title, "font": {"family": "system-ui, sans-serif", "size": 12}}
        return {"data": data, "layout": {**look, "hovermode": "closest", **layout}}

    def _caption(self, column: Column) -> str:
        return str(self._model.fields.get(column.name, {}).get("caption", column.name))

    def _name(self, levels: Sequence[Column], members: Key) -> str:
        return " \u203a ".join(level.text(member) for level, member in zip(levels, members, strict=True))

    def _find_time(self, levels: Sequence[Column]) -> list[Column]:
        """Return the levels that tell a date together, the finest last."""
        texts = (str(self._model.fields.get(level.name, {}).get("expression") or level.name) for level in levels)
        found = zip(levels, map(_PART.fullmatch, texts), strict=True)
        parts = {part[1].lower(): level for level, part in found if part and level.is_number}
        if dates := [level for level in levels if level.type.startswith(("date", "timestamp"))]:
            return [*(level for level in levels[: levels.index(dates[-1])] if level in parts.values()), dates[-1]]
        self._parts = next((part for part in reversed(DATE_PARTS) if parts.keys() >= {*part}), ())
        self._parts += ("day",) if "month" in self._parts and "day" in parts else ()
        return [parts[part] for part in self._parts]

    def _date_of(self, members: Key) -> str | None:
        """Return the place of some members on a time axis, as the clocks of the query's zone show it."""
        if not self._along[-1].is_number:
            return members[-1] and re.sub(r"(T00:00:00)?(Z|[+-]\d\d:\d\d)?$", "", members[-1])
        known = dict(zip(self._parts, members, strict=True))
        try:
            month = known.get("month") or known.get("quarter", 1) * 3 - 2
            day = datetime(known["year"], month, known.get("day", 1))  # noqa: DTZ001
        except TypeError, ValueError:
            return None
        return day.date().isoformat() if all(members) else None

    def _read_series(self) -> tuple[list[Key], list[_ChartSeries]]:
        answer = self._answer
        place = {column: at for at, column in enumerate(answer.columns)}
        groups: dict[Key, dict[Key, Key]] = {}
        found: dict[Key, None] = {}
        for row, bits in zip(answer.rows, answer.grouping or [0] * len(answer), strict=True):
            if not bits:
                point = tuple(row[place[level]] for level in self._along)
                groups.setdefault(tuple(row[place[level]] for level in self._others), {})[point] = row
                found[point] = None
        points = [*found]
        if self._is_time:
            points = sorted(filter(self._date_of, points), key=lambda point: self._date_of(point) or "")
            if len(points) < len(found):
                self._notes.append("Rows without a valid date are not shown.")
        positions = [{str(member): at for at, member in enumerate(self._members(level))} for level in self._others]
        paths = sorted(groups, key=lambda path: _sort_key(path, positions))
        if len(paths) > SERIES_MAX and self._kind != "heat" and self._measures:
            first = place[self._measures[0]]
            sizes = {path: sum(abs(row[first] or 0) for row in groups[path].values()) for path in paths}
            largest = sorted(paths, key=lambda path: -sizes[path])[:SERIES_MAX]
            of = " \u203a ".join(map(self._caption, self._others))
            self._notes.append(f"Showing the {SERIES_MAX} largest of {len(paths):,} values of {of}.")
            paths = [path for path in paths if path in largest]
        series = [
            _ChartSeries(
                self._name(self._others, path) or self._caption(measure),
                path,
                measure,
                [groups[path][point][place[measure]] if point in groups[path] else None for point in points],
                _choose_color(path, positions),
            )
            for measure in self._measures
            for path in paths
        ]
        return points, [candidate for candidate in series if any(value is not None for value in candidate.exact)]

    def _members(self, level: Column) -> list[Any]:
        known = self._model.list_members(level.name) if level.name in self._model.fields else self._answer[level.name]
        return [member for member in dict.fromkeys(known) if member is not None]

    def _hover_texts(self, series: _ChartSeries) -> list[str]:
        own = [series.name] if series.path else []
        return [
            "<br>".join(map(_escape, [name, *own, f"{self._caption(series.measure)}: {series.measure.text(value)}"]))
            for name, value in zip(self._names, series.exact, strict=True)
        ]

    def _split_into_panels(self) -> list[list[_ChartSeries]]:
        """Measures share a panel if they have one unit and a similar size, and colours are not needed for members."""

        def is_alike(one: _ChartSeries, other: _ChartSeries) -> bool:
            if self._others or self._kind == "histogram":
                return one.measure == other.measure
            least, most = sorted([one.largest, other.largest])
            return _extract_unit(one.measure) == _extract_unit(other.measure) and most <= SCALE_RATIO_MAX * least

        panels: list[list[_ChartSeries]] = []
        for series in self._series:
            panel = next((panel for panel in panels if all(is_alike(series, other) for other in panel)), None)
            if panel is None:
                panels.append(panel := [])
            panel.append(series)
        return panels

    def _is_stacked(self, panel: Sequence[_ChartSeries]) -> bool:
        has_losses = any(value is not None and value < 0 for series in panel for value in series.values)
        if not self._others or self._kind not in ("stacked", "area") or (self._kind == "area" and has_losses):
            return False
        if shared := [level for level in self._others if self._model.fields.get(level.name, {}).get("many")]:
            if self._kind == "stacked":
                self._notes.append(f"The members of {self._caption(shared[0])} share rows, so they are not stacked.")
            return False
        measure = self._model.fields.get(panel[0].measure.name, {})
        obstacles = [level for level in self._others if not adds_up(measure, self._model.fields.get(level.name))]
        if obstacles and self._kind == "stacked":
            why = f"does not add up along {self._caption(obstacles[0])}"
            why = "is not a sum or a count" if read_exceptions(measure) is None else why
            self._notes.append(f"{self._caption(panel[0].measure)} {why}, so it is not stacked.")
        return not obstacles

    def _draw_panels(self) -> tuple[list[Settings], Settings]:
        panels = self._split_into_panels()
        is_horizontal = self._kind == "horizontal"
        is_shared = not self._others and any(len(panel) > 1 for panel in panels)
        for at, series in enumerate(series for panel in panels for series in panel if is_shared):
            series.color = _pick_color_at(at)
        point, value = "yx" if is_horizontal else "xy"
        places = [self._date_of(members) for members in self._points] if self._is_time else _make_labels(self._names)
        gaps = _find_gaps([*map(str, places)], self._parts[-1] if self._parts else "") if self._is_time else []
        along = {"type": "date"} if self._is_time else _build_category_axis(places, is_reversed=is_horizontal)
        layout: Settings = {
            f"{point}axis": {**along, "anchor": value if is_horizontal or len(panels) == 1 else f"y{len(panels)}"},
            "barmode": {"stacked": "relative", "histogram": "overlay"}.get(self._kind, "group"),
            "height": max(450, min(3_000, 22 * len(places) + 180) if is_horizontal else 170 * len(panels) + 160),
            "showlegend": bool(self._others) or is_shared,
        }
        data = []
        gap = 0.3 / len(panels)
        in_legend = set()
        size = (1 - gap * (len(panels) - 1)) / len(panels)
        for at, panel in enumerate(panels):
            number = str(at + 1) if at else ""
            is_stacked = self._is_stacked(panel)
            start = (at if is_horizontal else len(panels) - 1 - at) * (size + gap)
            caption = ", ".join(dict.fromkeys(self._caption(series.measure) for series in panel))
            axis = _build_value_axis(panel[0].measure, caption)
            domain = [start, min(1, start + size)]
            if self._kind == "histogram":
                layout[f"xaxis{number}"] = {**axis, "anchor": f"y{number}"}
                layout[f"yaxis{number}"] = {"title": {"text": "Count"}, "anchor": f"x{number}", "domain": domain}
            else:
                layout[f"{value}axis{number}"] = {**axis, "anchor": point, "domain": domain}
            for index, series in enumerate(panel):
                name = _escape(series.name)
                trace = {"name": name, "legendgroup": name, "showlegend": name not in in_legend}
                trace |= {f"{value}axis": f"{value}{number}", "marker": {"color": series.color}}
                in_legend.add(name)
                if self._kind == "histogram":
                    data.append({**trace, "type": "histogram", "x": series.values, "xaxis": f"x{number}"})
                    continue
                trace |= {
                    point: places,
                    value: series.values,
                    "hovertext": self._hover_texts(series),
                    "hoverinfo": "text",
                }
                if self._kind in ("line", "area"):
                    data.append(_insert_gaps(trace | self._line_style(series, is_stacked=is_stacked), gaps))
                    continue
                if len(panel) == 1 and not series.path and any((amount or 0) < 0 for amount in series.values):
                    trace["marker"] = {
                        "color": [LOSS if (amount or 0) < 0 else series.color for amount in series.values]
                    }
                bar = {"offsetgroup": "all" if is_stacked else str(index), "alignmentgroup": str(at)}
                data.append({**trace, **bar, "type": "bar", "orientation": "h" if is_horizontal else "v"})
        return data, layout

    def _line_style(self, series: _ChartSeries, *, is_stacked: bool) -> Settings:
        has_markers = (len(series.exact) <= MARKERS_MAX or None in series.exact) and not is_stacked
        area: Settings
        if self._kind != "area":
            area = {}
        elif is_stacked:
            area = {"stackgroup": "all"}
        else:
            area = {"fill": "tozeroy"}
        mode = "lines+markers" if has_markers else "lines"
        return {"type": "scatter", "mode": mode, "line": {"color": series.color}, **area}

    def _draw_points(self) -> tuple[list[Settings], Settings]:
        if len(self._measures) < 2:
            raise ValueError("a scatter plot needs two measures, one for each axis")
        across = {series.path: series for series in self._series if series.measure == self._measures[0]}
        data = [
            {
                "type": "scatter",
                "mode": "markers",
                "name": _escape(up.name),
                "hoverinfo": "text+x",
                "x": across[up.path].values,
                "y": up.values,
                "hovertext": self._hover_texts(up),
                "marker": {"color": up.color, "size": 9, "opacity": 0.75},
            }
            for up in self._series
            if up.measure == self._measures[1] and up.path in across
        ]
        xaxis, yaxis = (_build_value_axis(measure, self._caption(measure)) for measure in self._measures)
        return data, {"xaxis": xaxis, "yaxis": yaxis}

    def _draw_heat(self) -> tuple[list[Settings], Settings]:
        """Zero has the palest colour. Losses are red and gains are blue."""
        series = self._series
        most = max(line.largest for line in self._series) or 1
        scale: Settings = {"colorscale": [[0, "#f3f7fd"], [1, GAIN]]}
        if any((value or 0) < 0 for line in series for value in line.values):
            scale = {"colorscale": [[0, LOSS], [0.5, "#fafafa"], [1, GAIN]], "zmin": -most, "zmax": most}
        x = _make_labels([line.name for line in series])
        y = _make_labels(self._names)
        trace = {
            "type": "heatmap",
            "x": x,
            "y": y,
            "hoverinfo": "text",
            "hoverongaps": False,
            **scale,
            "z": [[*row] for row in zip(*(line.values for line in series), strict=True)],
            "hovertext": [[*row] for row in zip(*map(self._hover_texts, series), strict=True)],
            "colorbar": {"tickformat": _build_value_axis(series[0].measure, "").get("tickformat")},
        }
        return [trace], {"xaxis": _build_category_axis(x), "yaxis": _build_category_axis(y, is_reversed=True)}


def _find_gaps(places: Sequence[str], part: str) -> list[str]:
    """Return the first and the last place of each gap between ascending dates. Times have no regular steps."""
    if not all(re.fullmatch(r"[1-8]\d{3}-\d\d-\d\d", place) for place in places):
        return []
    dates = [*map(date.fromisoformat, places)]
    shift = timedelta(all((day + timedelta(1)).day == 1 for day in dates))  # the ends of months
    dates = [day + shift for day in dates]
    fitting = (count for count in (12, 3, 1) if all(day.day == 1 and (day.month - 1) % count == 0 for day in dates))
    months = {"quarter": 3, "month": 1}.get(part) or next(fitting, 0)
    days = 7 if len({day.weekday() for day in dates}) == 1 else 1

    def step(day: date, by: int) -> date:
        year, month = divmod(day.year * 12 + day.month - 1 + by * months, 12)
        return (date(year, month + 1, 1) if months else day + timedelta(by * days)) - shift

    ends = ((step(before, 1), step(after, -1)) for before, after in pairwise(dates))
    return sorted({str(day) for first, last in ends if first <= last for day in (first, last)})


def _insert_gaps(line: Settings, gaps: Sequence[str]) -> Settings:
    """Return a line that is interrupted at some dates. A point between two gaps needs a marker to be seen."""
    if not gaps:
        return line
    points = [*zip(line["x"], line["y"], line["hovertext"], strict=True), *((gap, None, "") for gap in gaps)]
    x, y, texts = map(list, zip(*sorted(points, key=lambda point: point[0]), strict=True))
    return line | {"x": x, "y": y, "hovertext": texts} | ({} if "stackgroup" in line else {"mode": "lines+markers"})


def _escape(text: str) -> str:
    """Return text that plotly.js shows as it is. It would read tags as HTML, and dollars as mathematics."""
    return re.sub(r"[&<>$]", lambda sign: f"&#{ord(sign[0])};", text)


def _make_labels(names: Sequence[str]) -> list[str]:
    """Return the labels of an axis. plotly.js would merge equal ones, so invisible spaces tell them apart."""
    seen: dict[str, int] = {}
    labels = []
    for name in names:
        seen[name] = seen.get(name, 0 if _INHERITED.fullmatch(name) else -1) + 1
        labels.append(_escape(name) + "\u200b" * seen[name])
    return labels


def _build_category_axis(labels: Sequence[str | None], *, is_reversed: bool = False) -> Settings:
    order = {"autorange": "reversed"} if is_reversed else {}
    return {"type": "category", "categoryorder": "array", "categoryarray": labels, "showgrid": False, **order}


def _build_value_axis(measure: Column, caption: str) -> Settings:
    return {"title": {"text": _escape(caption)}, **({"tickformat": ",.2~%"} if _is_percent(measure) else {})}


def _is_percent(measure: Column) -> bool:
    try:
        return NumberFormat.parse(measure.format or "0").percent
    except FormatError:
        return False


def _extract_unit(measure: Column) -> str:
    return re.sub(r"[#0.,]+", "", measure.format or "")


def _sort_key(path: Key, positions: Sequence[Mapping[str, int]]) -> list[int]:
    return [known.get(str(member), len(known)) for member, known in zip(path, positions, strict=True)]


def _choose_color(path: Key, positions: Sequence[Mapping[str, int]]) -> str:
    """Return the colour of some members, which follows from their positions among all members of their levels."""
    if path == (None,):
        return NEUTRAL
    position = 0
    for member, known in zip(path, positions, strict=True):
        name = "null" if member is None else str(member)
        own = 0
        for letter in name:
            own = (own * 31 + ord(letter)) % 9973
        position = position * (len(known) + 1) + known.get(name, len(PALETTE) + own)
    return _pick_color_at(position)


def _pick_color_at(position: int) -> str:
    if position < len(PALETTE):
        return PALETTE[position]
    return f"hsl({int(position * 137.508) % 360},58%,{42 + position % 3 * 9}%)"
