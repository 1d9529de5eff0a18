"""Generated tables in the shape of the Star Schema Benchmark by Patrick O'Neil, Elizabeth O'Neil and Xuedong Chen.

The dimension tables have the sizes and cardinalities of scale factor 1, and only the columns that the queries use.
"""

from __future__ import annotations

from collections.abc import Mapping

NATIONS = {
    "AFRICA": ("ALGERIA", "ETHIOPIA", "KENYA", "MOROCCO", "MOZAMBIQUE"),
    "AMERICA": ("ARGENTINA", "BRAZIL", "CANADA", "PERU", "UNITED STATES"),
    "ASIA": ("CHINA", "INDIA", "INDONESIA", "JAPAN", "VIETNAM"),
    "EUROPE": ("FRANCE", "GERMANY", "ROMANIA", "RUSSIA", "UNITED KINGDOM"),
    "MIDDLE EAST": ("EGYPT", "IRAN", "IRAQ", "JORDAN", "SAUDI ARABIA"),
}
CUSTOMERS = 30_000
SUPPLIERS = 2_000
PARTS = 200_000
DAYS = 2_557
"""From 1992 to 1998."""
ORDER_DAYS = 2_406
"""The last order is placed on 2 August 1998."""
LINES_PER_ORDER = 4

KEYS = {"customer": "c_custkey", "supplier": "s_suppkey", "part": "p_partkey", "dates": "d_datekey"}
FOREIGN_KEYS = {"customer": "lo_custkey", "supplier": "lo_suppkey", "part": "lo_partkey", "dates": "lo_orderdate"}

PART = f"""
SELECT
  i::INT + 1 AS p_partkey,
  'MFGR#' || (hash(i, 'maker') % 5 + 1) AS p_mfgr,
  p_mfgr || (hash(i, 'category') % 5 + 1) AS p_category,
  p_category || (hash(i, 'brand') % 40 + 1) AS p_brand1
FROM range({PARTS}) AS numbers(i)
"""
DATES = f"""
SELECT
  strftime(day, '%Y%m%d')::INT AS d_datekey,
  d_datekey // 10000 AS d_year,
  d_datekey // 100 AS d_yearmonthnum,
  strftime(day, '%b%Y') AS d_yearmonth,
  (dayofyear(day) // 7 + 1)::INT AS d_weeknuminyear
FROM (SELECT DATE '1992-01-01' + i::INT AS day FROM range({DAYS}) AS numbers(i))
"""


def define_tables(rows: int, *, is_sorted: bool) -> Mapping[str, str]:
    """Return a query for each table. The order lines have random dates, as in the benchmark, or are sorted by date."""
    return {
        "lineorder": _define_order_lines(rows, is_sorted),
        "customer": _define_companies("customer", CUSTOMERS),
        "supplier": _define_companies("supplier", SUPPLIERS),
        "part": PART,
        "dates": DATES,
    }


def _define_order_lines(rows: int, is_sorted: bool) -> str:
    day = f"i * {ORDER_DAYS} // {rows}" if is_sorted else f"hash(lo_orderkey, 'day') % {ORDER_DAYS}"
    return f"""
    SELECT
      i // {LINES_PER_ORDER} AS lo_orderkey,
      (hash(lo_orderkey, 'customer') % {CUSTOMERS})::INT + 1 AS lo_custkey,
      (hash(i, 'supplier') % {SUPPLIERS})::INT + 1 AS lo_suppkey,
      (hash(i, 'part') % {PARTS})::INT + 1 AS lo_partkey,
      DATE '1992-01-01' + ({day})::INT AS lo_day,
      (year(lo_day) * 10000 + month(lo_day) * 100 + day(lo_day))::INT AS lo_orderdate,
      (hash(i, 'quantity') % 50)::INT + 1 AS lo_quantity,
      (hash(i, 'discount') % 11)::INT AS lo_discount,
      (90000 + lo_partkey % 110000) * 6 // 10 AS lo_supplycost,
      (90000 + lo_partkey % 110000) * lo_quantity AS lo_extendedprice,
      lo_extendedprice * (100 - lo_discount) // 100 AS lo_revenue
    FROM range({rows}) AS numbers(i)
    """


def _define_companies(table: str, count: int) -> str:
    """Return the query for customers or suppliers: 5 regions with 5 nations each, and 10 cities in each nation."""
    nations = [nation for members in NATIONS.values() for nation in members]
    prefix = table[0]
    return f"""
    SELECT
      i::INT + 1 AS {KEYS[table]},
      printf('{table.title()}#%09d', i + 1) AS {prefix}_name,
      {list(NATIONS)}[nation // 5 + 1] AS {prefix}_region,
      {nations}[nation + 1] AS {prefix}_nation,
      rpad({prefix}_nation, 9, ' ') || city AS {prefix}_city
    FROM (
      SELECT i, (hash(i, '{table}') % 25)::INT AS nation, hash(hash(i), 'city') % 10 AS city
      FROM range({count}) AS numbers(i)
    )
    """
