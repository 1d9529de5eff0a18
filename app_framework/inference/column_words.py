"""The words of a column's name: what they say about its values, and the caption made of them."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from functools import lru_cache

HEADING_CHARS_MAX = 80
SHORT_ENDINGS = frozenset({"qty", "amt", "pct", "bal", "cost"})
"""Words that also count at the end of joined words, such as `acctbal`, although they are short."""


def _split_words(text: str) -> frozenset[str]:
    return frozenset(text.split())


CODES = _split_words(
    "id key code no nr num number nbr zip postcode postal plz phone sku ean isbn uuid guid fips ssn kundennummer"
    " cd ref identifier serial upc gtin iban naics sic geoid npi codigo código numero numéro nummer"
)
"""Words of numbers that identify something."""
CLEAR_CODES = _split_words("id code zip postcode plz sku ean isbn fips ssn naics geoid codigo código")
"""Those of them that also count before other words."""
NUMBERED = _split_words(
    "account agency block branch category class cluster community company country county customer department dept"
    " district division employee firm group hospital invoice item line municipality order patient plant plot precinct"
    " product province region route school sector site state station status store subject supplier team tract type user"
    " vendor ward zone bezirk filiale konto kreis kunde"
)
"""Things that are often numbered."""
ROW_NUMBERS = frozenset({(), ("column", "0"), ("unnamed", "0"), ("index",), ("row",), ("rownames",), ("x",), ("obs",)})
"""The names that programs give to a first column with the numbers of rows."""
STATISTICS = _split_words(
    "average avg mean median min max minimum maximum std stdev sd variance pct percent percentage perc per rate ratio"
    " rates ratios share proportion prop fraction index rank percentile cumulative cum running ytd mtd"
    " growth margin log ln"
    " durchschnitt mittelwert anteil quote prozent pro moyenne moyen taux pourcentage promedio tasa porcentaje"
)
"""Words of numbers that cannot be added up, whatever the other words are."""
STATISTIC_STARTS = ("avg", "average", "mean", "median", "pct", "percent", "perc", "durchschnitt", "cumul", "ln")
NOT_COUNTED = _split_words("years months weeks days hours minutes seconds degrees stars series species points times")
"""Plurals that are no counts of things."""
PERIODS = _split_words("date day dt month period yyyymm yyyymmdd datum tag monat fecha data")
PLACES = _split_words("lat lon lng latitude longitude")
PROSE = _split_words(
    "comment comments description note notes address street phone email url link text remarks bemerkung"
)
COUNTS = _split_words("total sum amount amt qty quantity count")
"""Words of numbers that can be added up, whatever the other words are."""
QUANTITIES = _split_words("quantity qty units menge")
PRICES = _split_words("price cost preis")
AMOUNTS = _split_words("sales revenue amount total price profit turnover cost bill umsatz")
"""Words of the sums that people look at first."""
TOTALS = (
    COUNTS
    | AMOUNTS - {"price"}
    | _split_words(
        "cnt units volume costs spend budget tip fee fees payment visits clicks views seats distance miles"
        " precipitation precip rain rainfall snow generation production consumption invest investment balance bal"
        " votes deaths births passengers menge betrag anzahl kosten gewinn"
        " paid sold spent expense expenses expenditure subtotal debit credit refund freight charge charges"
        " population cases freq frequency steps orders summe gesamt erlös montant quantité ventes"
        " importe cantidad ventas importo bedrag aantal omzet"
    )
)
"""Words of numbers that can be added up."""
STOCKS = _split_words("stock stocks inventory onhand hand headcount bestand lagerbestand inventario existencias")
"""Words of numbers of things that exist on a day. They are not added up over time."""
BALANCES = STOCKS | _split_words("balance bal saldo solde kontostand")
"""The same, with the words for money."""
RATES = _split_words(
    "price rate ratio pct percent percentage share avg average mean median min max std index score rating grade temp"
    " temperature lat latitude lon lng long longitude alt altitude elevation age speed pressure humidity humid height"
    " width length depth weight size thickness angle dir direction degrees bearing log ln open high low close income"
    " salary wage interest yield growth change probability delay latency wait discount tax margin per density preis"
    " anteil alter rabatt level limit"
)
"""Words of numbers whose sum means nothing."""

_WRITTEN_OUT = {"qty": "quantity", "amt": "amount", "pct": "percentage", "nr": "number", "num": "number", "avg": "mean"}
"""Short words with one meaning. Others stay, because `dep` may be a departure, a department or a deposit."""
_UNITS = {"mm": "mm", "cm": "cm", "km": "km", "kg": "kg", "lbs": "lb", "pct": "%", "percent": "%"}


@lru_cache(4_096)
def split_name(name: str) -> tuple[str, ...]:
    """Return the words of a name in lower case.

    >>> split_name("dep_delay"), split_name("OrderDate"), split_name("sepal length (cm)")
    (('dep', 'delay'), ('order', 'date'), ('sepal', 'length', 'cm'))
    """
    return tuple(word.lower() for word in re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[^\W\d_A-Z]+|\d+", name))


def singular(word: str) -> str:
    """Return an English word in the singular.

    >>> singular("airports"), singular("countries"), singular("class"), singular("sales"), singular("dest")
    ('airport', 'country', 'class', 'sale', 'dest')
    """
    if word.lower().endswith("ies") and len(word) > 4:
        return f"{word[:-3]}y"
    return word[:-1] if word.lower().endswith("s") and not word.lower().endswith("ss") else word


def name_row(table: str) -> str:
    """Return what one row of a table is called. Unlike `singular`, whose results are only compared, it clips no word.

    >>> [name_row(name) for name in ("customer_status", "order_statuses", "addresses", "diagnosis", "skus")]
    ['customer_status', 'order_status', 'address', 'diagnosis', 'sku']
    """
    if re.search("(?:[cirst]u|onu|mpu|si)s$", table, re.IGNORECASE):
        return table
    return table[:-2] if re.search("(?:ss|tus|x|sh|[nt]ch)es$", table, re.IGNORECASE) else singular(table)


def has_word(words: Collection[str], vocabulary: Collection[str]) -> bool:
    """Return whether one of the words is in a vocabulary, or ends with one of its longer words.

    >>> has_word(["retailprice"], PRICES), has_word(["acctbal"], TOTALS), has_word(["hotels"], COUNTS)
    (True, True, False)
    """
    endings = tuple(word for word in vocabulary if len(word) > 4 or word in SHORT_ENDINGS)
    return any(word in vocabulary or word.endswith(endings) for word in words)


def is_statistic(name: str) -> bool:
    """Return whether a name is that of an average, a rate or a percentage.

    >>> [is_statistic(name) for name in ("Average Total Payments", "Beds: % of Last Year", "avgsales", "Total sales")]
    [True, True, True, False]
    """
    words = split_name(name)
    is_quotient = re.search(r"[%\u2030\u00d8\u2300]|\w ?/ ?\w", name) is not None
    is_of_unit = "unit" in words and has_word(words, PRICES)
    return (
        is_quotient
        or is_of_unit
        or any(
            word in STATISTICS or word.startswith(STATISTIC_STARTS) or word.endswith(("pct", "rate", "ratio", "anteil"))
            for word in words
            if word not in ("corporate", "separate")
        )
    )


def is_share(name: str) -> bool:
    """Return whether a name says that values from 0 to 1 are parts of a whole. Those in `pct` may be 0.5%.

    >>> [is_share(name) for name in ("market_share", "Discount", "share_price", "price_per_share", "fx_rate")]
    [True, True, False, False, False]
    """
    words = split_name(name)
    return bool(words) and words[-1] in ("share", "proportion", "discount", "anteil") and "per" not in words


def is_count(words: Sequence[str]) -> bool:
    """Return whether a name is that of a number of things.

    >>> is_count(["n", "clicks"]), is_count(["accidents"]), is_count(["years"]), is_count(["status"])
    (True, True, False, False)
    """
    if not words or words[-1].endswith(tuple(NOT_COUNTED)) or has_word([singular(words[-1])], RATES):
        return False
    is_plural = len(words[-1]) > 4 and words[-1].endswith("s") and not words[-1].endswith(("ss", "us", "is", "as"))
    return is_plural or words[0] in ("n", "num", "number")


def caption(name: str) -> str:
    """Return the name that people see. Names with spaces or punctuation are written for people, and stay.

    >>> caption("dep_delay"), caption("OrderDate"), caption("body_mass_kg"), caption("GDP"), caption("Price (net)")
    ('Dep delay', 'Order date', 'Body mass, kg', 'GDP', 'Price (net)')
    """
    text = " ".join(name.split())
    if re.fullmatch(r"[\w-]+", text):
        spaced = re.sub(r"(?<=[^\W\d_A-Z])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][^\W\d_A-Z])", " ", text)
        words = [word if len(word) > 1 and word.isupper() else word.lower() for word in re.split(r"[\s_-]+", spaced)]
        words = [word for word in words if word]
        unit = _UNITS.get(words.pop()) if len(words) > 1 and words[-1] in _UNITS else None
        text = " ".join(_WRITTEN_OUT.get(word, word) for word in words) + (f", {unit}" if unit else "")
    return text[:1].upper() + text[1:] or "Column"


def cut_heading(text: str) -> str:
    """Return the name that a dimension or a hierarchy with a caption has in queries. The caption stays whole."""
    return f"{text[: HEADING_CHARS_MAX - 1]}…" if len(text) > HEADING_CHARS_MAX else text
