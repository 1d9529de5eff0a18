"""A cube with decimals that a double would change."""

from __future__ import annotations

import httpx

from app_framework.boot import ApplicationContext

MODEL = """
database:
  tables:
    sales:
      columns: {id: bigint, fine: "decimal(20,19)", large: "decimal(38,2)", price: "decimal(12,2)"}
    heap: {columns: {id: bigint, fine: "decimal(20,19)", large: "decimal(38,2)"}}
schemas:
  Shop:
    base: sales
    cubes:
      shop: {dimensions: {Fine: [fine], Large: [large], Price: [price]}, measures: {lines: {count: "*"}}}
"""
FINE = ["0.1234567890123456788", "0.1234567890123456789", "0.1234567890123456790"]
LARGE = ["12345678901234567.88", "12345678901234567.89", "12345678901234567.90"]
PRICES = ["1.10", "1.20", "1.30"]
ROWS = [
    f'{{"id": {i}, "fine": {fine}, "large": {large}, "price": {price}}}'
    for i, (fine, large, price) in enumerate(zip(FINE, LARGE, PRICES, strict=True))
]


def post(node: ApplicationContext, path: str, body: str, media_type: str = "application/json") -> httpx.Response:
    headers = {"Content-Type": media_type}
    answer = httpx.post(node.addresses["http"] + path, content=body, headers=headers, timeout=30)
    assert answer.status_code == 200, answer.text
    return answer
