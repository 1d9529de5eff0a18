"""What the routes share in all frameworks: two singletons, a basket for each request, and the models of an order.

The first of the 100 routes makes an offer. Each area then has a router with fillers, a search and a route for orders.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator

from pydantic import BaseModel

AREAS = 9
FILLERS = 9
"""The routes of an area that are never requested, and that its router tries first."""


class Catalog:
    """The titles of articles."""

    def find_title(self, article: int) -> str:
        """Return the title of an article."""
        return f"Article {article}"


class Inventory:
    """The stock of articles."""

    def count_stock(self, article: int) -> int:
        """Return the stock of an article."""
        return article * 3


class Basket:
    """The articles of one request."""

    def __init__(self) -> None:
        self.articles: list[int] = []


class OrderLine(BaseModel):
    """One article of an order."""

    article: int
    quantity: int


class Order(BaseModel):
    """The body of a request."""

    customer: str
    lines: list[OrderLine]


class Receipt(BaseModel):
    """The response to an order."""

    customer: str
    titles: list[str]
    pieces: int


async def open_basket() -> AsyncGenerator[Basket]:
    """Yield a new basket, and empty it after the request."""
    basket = Basket()
    yield basket
    basket.articles.clear()


def make_offer(article: int, catalog: Catalog, inventory: Inventory, basket: Basket) -> dict[str, object]:
    """Return the response of the route with three components."""
    basket.articles.append(article)
    title = catalog.find_title(article)
    stock = inventory.count_stock(article)
    return {"article": title, "stock": stock, "basket": list(basket.articles)}


def search_article(article: int, limit: int, colour: str | None, catalog: Catalog) -> dict[str, object]:
    """Return the response of the route with query parameters."""
    return {"title": catalog.find_title(article), "limit": limit, "colour": colour}


def confirm_order(order: Order, catalog: Catalog) -> Receipt:
    """Return the response of the route with a JSON body."""
    titles = [catalog.find_title(line.article) for line in order.lines]
    pieces = sum(line.quantity for line in order.lines)
    return Receipt(customer=order.customer, titles=titles, pieces=pieces)
