"""Page views in the manner of ClickBench, and the table of h2oai's group-by benchmark."""

from __future__ import annotations

from collections.abc import Mapping
from zlib import crc32

PAGE_VIEWS = "page_views"
GROUPS = "groups"
SEARCH_SHARE = 13
"""The percentage of page views that have a search phrase."""


def define_tables(rows: int) -> Mapping[str, str]:
    """Return the SQL of each table by its name. The rows are the same in every run."""
    return {PAGE_VIEWS: _define_page_views(rows), GROUPS: _define_groups(rows)}


def scatter(number: str) -> str:
    """Return the SQL of a large id that depends only on a number."""
    return f"CAST(hash(CAST({number} AS BIGINT)) >> 1 AS BIGINT)"


def _define_page_views(rows: int) -> str:
    """Sites are stored one after the other, and a few users, pages and phrases have most of the rows."""
    searched = f"{_draw('searched', 100)} < {SEARCH_SHARE}"
    columns = {
        "view_id": scatter("n"),
        "user_id": scatter("person"),
        "address": f"CAST({scatter('person + 1')} % 2000000000 AS INTEGER)",
        "site": f"CAST(floor(2000 * pow(n / {rows}, 3)) AS INTEGER)",
        "seen_at": "seen_at",
        "seen_on": "CAST(seen_at AS DATE)",
        "region": f"CAST({_favour('region', 4000)} AS INTEGER)",
        "campaign": f"CAST(if({_draw('advertised', 100)} = 0, 1 + {_draw('campaign', 18)}, 0) AS SMALLINT)",
        "width": f"CAST(640 + 40 * {_favour('width', 40)} AS SMALLINT)",
        "height": f"CAST(480 + {_draw('height', 400)} AS SMALLINT)",
        "phrase": f"if({searched}, 'looking for ' || {_favour('phrase', 400_000)}, '')",
        "search_engine": f"CAST(if({searched}, 1 + {_favour('engine', 40)}, 0) AS SMALLINT)",
        "phone": f"CAST({_favour('phone', 30)} AS SMALLINT)",
        "phone_model": f"if({_draw('mobile', 100)} < 6, 'phone ' || {_favour('model', 160)}, '')",
        "url": "'https://' || if(page % 991 = 7, 'portal', 'store') || page % 3000 || '.example/offers/?page=' || page",
        "title": "if(page % 307 = 7, 'Portal', 'Store') || ' page number ' || page // 2",
        "referrer": f"if({_draw('direct', 5)} = 0, '', 'https://www.h' || host || '.example/' || {_draw('path', 900)})",
        "url_id": scatter("page"),
        "referrer_id": "host",
        "source": f"CAST({_draw('source', 10)} - 1 AS SMALLINT)",
        **{
            flag: f"CAST({_draw(flag, one_in)} = 0 AS SMALLINT)"
            for flag, one_in in (("is_refresh", 14), ("is_uncounted", 20), ("is_link", 12), ("is_download", 100))
        },
    }
    drawn = f"""
        SELECT n, {_favour("person", max(1, rows // 5))} AS person, {_favour("page", max(1, rows // 4))} AS page,
               {_favour("host", 500)} AS host, TIMESTAMP '2024-07-01' + to_seconds(n * 19 % (31 * 86400)) AS seen_at
        FROM range({rows}) AS numbers(n)"""
    return f"SELECT {_name(columns)} FROM ({drawn})"


def _define_groups(rows: int) -> str:
    many = max(1, rows // 100)
    columns = {
        **{name: f"format('id{{:03}}', {_draw(name, 100)})" for name in ("id1", "id2")},
        "id3": f"format('id{{:010}}', {_draw('id3', many)})",
        **{
            name: f"CAST({_draw(name, count)} AS INTEGER)"
            for name, count in (("id4", 100), ("id5", 100), ("id6", many))
        },
        **{name: f"CAST(1 + {_draw(name, count)} AS INTEGER)" for name, count in (("v1", 5), ("v2", 15))},
        "v3": f"{_draw('v3', 100_000_000)} / 1000000",
    }
    return f"SELECT {_name(columns)} FROM range({rows}) AS numbers(n)"


def _draw(purpose: str, count: int) -> str:
    """Return the SQL of a number below `count`, which is independent of those for other purposes."""
    return f"CAST(hash(n * {1 << 32} + {crc32(purpose.encode())}) % {count} AS BIGINT)"


def _favour(purpose: str, count: int) -> str:
    """Return the SQL of a number below `count`. Small ones are much more frequent."""
    return f"CAST(floor({count} * pow({_draw(purpose, 1_000_000)} / 1000000, 4)) AS BIGINT)"


def _name(columns: Mapping[str, str]) -> str:
    return ", ".join(f"{sql} AS {name}" for name, sql in columns.items())
