"""A shop that sells for 100 on every day, so that each change between equally long periods is an error."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, date, datetime, timedelta
from pathlib import Path

from app_framework.boot import Clock
from app_framework.distribution.autoconfigure import DistributionAutoConfiguration
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.testing import ContextRunner
from tests.olap.fiscal_calendar import TABLE
from tests.olap.set_clock import SetClock
from tests.studio.shop import AUTO

FIRST, LAST = date(2023, 2, 10), date(2025, 6, 10)
"""The days with sales. The clock of the node shows the day after them, a Wednesday."""
MODEL = """
database:
  tables:
    sales: {source: {csv: sales.csv}}
    days: {source: {csv: days.csv}, key: [d]}
    rents: {source: {csv: rents.csv}}
  references: [sales.sold -> days.d]
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        dimensions: {Time: {date: sold, levels: [year, month, date]}, Region: [region]}
        measures: &measures
          amount: {sum: amount}
          first: {min: number}
          last: {max: number}
      columns: {dimensions: {Time: [year, month, day]}, measures: *measures}
      months: {dimensions: {Time: [year, month]}, measures: *measures}
      times: {dimensions: {Time: {levels: {date: noon}}}, measures: *measures}
      weeks: {dimensions: {Time: {date: sold, levels: [week_year, week, weekday]}}, measures: *measures}
      retail:
        dimensions: {Time: {levels: {year: days.y, quarter: days.q, period: days.p, date: days.d}}}
        measures: *measures
      fiscal:
        dimensions:
          Time: {levels: {year: year(sold - INTERVAL 3 MONTH), quarter: quarter(sold - INTERVAL 3 MONTH), date: sold}}
          Weekend: {levels: {weekend: isodow(sold) > 5}}
        measures: *measures
  Rents: {base: rents, cubes: {rents: {dimensions: {Time: [date]}, measures: {amount: {sum: amount}}}}}
distribution:
  data-cubes: {retail: {application: shop}}
  query-cubes: {world: {applications: {shop: {distributing-levels: [year]}}}}
"""
"""`first` and `last` are the ordinals of the days that a cell has counted."""


@contextmanager
def run_steady_shop(folder: Path) -> Iterator[str]:
    """Run a node with the shop, and yield its URL."""
    days = [FIRST + timedelta(each) for each in range((LAST - FIRST).days + 1)]
    sales = (
        f"{day},{day} 12:00:00,{day.year},{day.month},{day.day},{day.toordinal()},{sale}\n"
        for day in days
        for sale in ("North,40", "South,60")
    )
    (folder / "sales.csv").write_text("sold,noon,year,month,day,number,region,amount\n" + "".join(sales))
    (folder / "days.csv").write_text("d,y,q,p\n" + "".join("{d},{y},{q},{p}\n".format(**row) for row in TABLE))
    rents = (f"{day - timedelta(1)},100\n" for day in days[:-30] if day.day == 1)
    (folder / "rents.csv").write_text("date,amount\n" + "".join(rents))
    runner = (
        ContextRunner([*AUTO, MessagingAutoConfiguration, DistributionAutoConfiguration]).directory(folder).yaml(MODEL)
    )
    runner = runner.properties(
        {"server.port": 0, "app.data-dir": folder / "data", "studio.views-file": folder / "views.json"}
    )
    with runner.override(Clock, SetClock(datetime(2025, 6, 11, 8, tzinfo=UTC))).run() as context:
        yield context.addresses["http"]
