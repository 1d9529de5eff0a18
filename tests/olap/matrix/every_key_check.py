"""Sends the requests for the model with every key to one kind of cube, and gathers its faults and refusals."""

from __future__ import annotations

import asyncio
import re
from dataclasses import dataclass, field, replace
from pathlib import Path

from app_framework.errors import UserError
from tests.olap.matrix.comparison import Comparison, find_difference
from tests.olap.matrix.every_key import KINDS, Couriers, name_feature, plain
from tests.olap.matrix.every_key_requests import list_hinted_requests, list_proofs, list_requests, read_names
from tests.olap.matrix.outputs import OUTPUTS, PLAIN, read_cells
from tests.olap.matrix.refusals import ANY_MEASURE, is_clear

SHAPE_WORDS = {
    "cells": "query",
    "rows": "drillthrough",
    "members": "members",
    "change": "explanation",
    "proof": "proof",
}
OF_OTHER_PART = ("beside", "into")
"""The names that only the whole has."""
MEMBERS = "GET /cubes/{cube}/members"
FOLLOWED = {"measures": ["shipped"], "levels": ["firm", "speed"]}
STREAM_S = 30


@dataclass
class EveryKeyCheck:
    """One run. The kind's node stops before the plain one starts."""

    kind: str
    folder: Path
    plain_results: dict
    faults: list[str] = field(default_factory=list)
    refusals: set[tuple[str, str, str]] = field(default_factory=set)  # each an output, a feature and a message

    def run(self):
        couriers = Couriers(self.folder / "kind")
        comparisons = {}
        with KINDS[self.kind](couriers) as (subject, write):
            readers = list_readers(couriers, subject)
            for name, reader in readers.items():
                comparisons[name] = self._collect(name, reader)
            self._check_streams([readers["shipping"], readers["restricted shipping"]], write)
        for feature, text in couriers.refused:
            if not is_clear(UserError(text), {"time-zone": "UTC"}):
                self.faults.append(f"the start refuses {feature} unclearly: {text}")
            self.refusals.add(("the start", feature, remove_names(text)))
        complete = Couriers(self.folder / "plain")
        with plain(complete) as (subject, _):
            for name, reference in list_readers(complete, subject).items():
                self._compare(name, *comparisons[name], reference, couriers)

    def _collect(self, name, reader):
        """Return a comparison with the results of one reader, and the names that the reader has."""
        measures, levels = read_names(reader)
        turn = int(name.startswith("restricted"))
        if reader.cube == "shipping":
            self._compare_outputs(name, reader, measures, levels, turn)
        measures = [each for each in measures if each not in OF_OTHER_PART]
        levels = [each for each in levels if each not in OF_OTHER_PART]
        comparison = Comparison("", self.plain_results[name])
        for level in levels:
            comparison.collect_request(reader, MEMBERS, {"level": level})
        members = dict.fromkeys(levels) | {asked["level"]: found.rows[0][0] for _, asked, found in comparison.answers}
        for output, request in list_requests(measures, members, turn):
            comparison.collect_request(reader, output, request)
        if self.kind == "plain" and reader.cube == name:
            self._check_proofs(reader, measures)
        return comparison, {*measures, *levels}

    def _compare_outputs(self, name, reader, measures, levels, turn):
        """Compare all outputs with a query on the same cube, because all kinds could share a fault."""
        comparison = Comparison("")
        for output, request in list_hinted_requests(measures, levels, turn):
            comparison.collect_request(reader, output, request)
        comparison.compare(reader)
        self.faults += [f"{name}: {fault}" for fault in comparison.faults]
        self.faults += [f"{name}: {output} refuses {request}: {text}" for output, request, text in comparison.refused]
        if "beside" in measures or "licence" in levels:  # only parts and bridges cause hints
            unhinted = (output for output, _, found in comparison.answers if not found.hints)
            self.faults += [f"{name}: {output} has no hints" for output in unhinted]

    def _check_proofs(self, reader, measures):
        comparison = Comparison("")
        for request in list_proofs(measures):
            comparison.collect_request(reader, PLAIN["proof"], request)
        self.faults += comparison.faults
        assert len(comparison.answers) > len(comparison.refused), comparison.refused
        of_model = [refused for refused in comparison.refused if "define" not in refused[1]]
        self._record(of_model, reader)

    def _check_streams(self, readers, write):
        """Check that a stream comes to have the rows of a query after a write."""
        streams = [reader.run(Stream.open(reader)) for reader in readers]
        write()
        for reader, stream in zip(readers, streams, strict=True):
            if difference := reader.run(stream.wait_for_new_rows()):
                self.faults.append(f"a stream after a write {difference}")

    def _compare(self, name, comparison, names, reference, couriers):
        comparison.compare(reference)
        self.faults += [f"{name}: {fault}" for fault in comparison.faults]
        if len(comparison.answers) < 3 * len(comparison.refused):
            self.faults.append(f"{name} refuses too many requests to be compared: {comparison.refused}")
        self._record(comparison.list_own_refusals(reference), reference)
        cube = couriers.cubes[reference.cube]
        measures, levels = read_names(reference)
        started = {
            *cube["measures"].keys() & measures,
            *(each for each in levels if levels[each] in cube["dimensions"]),
        }
        if lost := started - names:
            self.faults.append(f"{name} lacks {sorted(lost)}, although the start has not refused them")

    def _record(self, refused, reader):
        _, dimensions = read_names(reader)
        for output, request, text in refused:
            feature = name_tried_feature(reader.cube, dimensions, request)
            self.refusals.add((SHAPE_WORDS[OUTPUTS[output].shape], feature, remove_names(text)))


def list_readers(couriers, subject):
    """Return each cube without and with a rule, by the name that reports have for it."""
    readers = {}
    for cube in couriers.cubes:
        readers[cube] = replace(subject, cube=cube)
        readers[f"restricted {cube}"] = readers[cube].restrict()
    return readers


def name_tried_feature(cube, dimensions, request):
    """Return the words of the manual for the measure or level that a request tries."""
    measure = request.get("measure") or request.get("measures", ["shipped"])[0]
    if measure != "shipped":
        return name_feature(cube, "measures", measure)
    tried = [request.get("level"), *request.get("all-members", ()), *request.get("where", ())]
    if "columns" in request:
        tried += request["coordinates"]
    level = next(filter(None, tried), None)
    return name_feature(cube, "dimensions", dimensions[level]) if level else ANY_MEASURE


def remove_names(text):
    """Return a message without the names of this model and the places that it begins with."""
    text = re.sub(r"^((node '\w+'|[\w.\[\]-]*): )+", "", text.splitlines()[0])
    text = re.sub(r"`array_\w+`", "…", text)
    return re.sub(r"'[^' ]+'", "…", text)


class Stream:
    """A continuous query that stays open between two calls on its node."""

    def __init__(self, reader):
        self._cube = reader.cubes[reader.cube]
        self._opened = asyncio.Event()
        self._difference = "has no new result"
        self._task = asyncio.create_task(self._follow())

    @classmethod
    async def open(cls, reader):
        stream = cls(reader)
        await asyncio.wait_for(stream._opened.wait(), STREAM_S)
        return stream

    async def _follow(self):
        async with self._cube.follow(**FOLLOWED) as results:
            first = read_cells(await anext(results))
            self._opened.set()
            async for result in results:
                found = read_cells(result)
                if found.rows == first.rows:
                    continue
                expected = read_cells(await self._cube.query(**FOLLOWED))
                self._difference = find_difference(expected, found, is_sorted=True)
                if not self._difference:
                    return

    async def wait_for_new_rows(self):
        """Return how the stream still differs from a query, None once it does not."""
        try:
            await asyncio.wait_for(self._task, STREAM_S)
        except TimeoutError:
            return self._difference
        return None
