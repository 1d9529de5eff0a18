"""The components of the route: two singletons, and a basket for each request."""

from __future__ import annotations

from collections.abc import AsyncGenerator

PATH = "/offers/12"
EXPECTED = {"article": "Article 12", "stock": 36, "basket": [12]}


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


async def open_basket() -> AsyncGenerator[Basket, None]:
    """Yield a new basket, and empty it after the request."""
    basket = Basket()
    yield basket
    basket.articles.clear()


def make_offer(article: int, catalog: Catalog, inventory: Inventory, basket: Basket) -> dict[str, object]:
    """Return the response of the route."""
    basket.articles.append(article)
    title = catalog.find_title(article)
    stock = inventory.count_stock(article)
    return {"article": title, "stock": stock, "basket": list(basket.articles)}
