"""Generated films with several categories each, and the results of queries over them in plain Python."""

import random
import statistics

COLUMNS = {
    "film": {"film_id": "int", "rating": "varchar", "minutes": "int"},
    "genre": {"genre_id": "int", "title": "varchar"},
    "category": {"category_id": "int", "name": "varchar", "genre_id": "int"},
    "film_category": {"film_id": "int", "category_id": "int", "source": "varchar"},
}
KEYS = {"film": ["film_id"], "genre": ["genre_id"], "category": ["category_id"]}
REFERENCES = [
    "film_category.film_id -> film.film_id",
    "film_category.category_id -> category.category_id",
    "category.genre_id -> genre.genre_id",
]
DIMENSIONS = {
    "Rating": ["rating"],
    "Category": {"through": "film_category", "levels": ["category.genre.title", "category.name", "source"]},
}
MEASURES = {"films": {"count": "*"}, "length": {"sum": "minutes"}, "typical": {"median": "minutes"}}
BRIDGED = ("title", "name", "source")
MEMBERS = {
    "rating": ["G", "R"],
    "title": ["fiction", "fact", None],
    "name": ["Action", "Drama", "News", None],
    "source": ["studio", "critic", None],
}
GENRES = {1: "fiction", 2: "fact"}
CATEGORIES = {1: ("Action", 1), 2: ("Drama", 1), 3: ("News", 2), 4: ("Drama", 2), 5: ("Silent", 1)}
UNKNOWN = 9


class Films:
    def __init__(self, seed):
        chance = random.Random(seed)
        links = [
            (film, chance.choice([1, 2, 3, 4, UNKNOWN]), chance.choice(MEMBERS["source"]))
            for film in range(30)
            for _ in range(chance.randrange(5))
        ]
        rows = {
            "film": [(film, chance.choice("GR"), chance.randrange(60, 200)) for film in range(30)],
            "genre": [*GENRES.items()],
            "category": [(key, *category) for key, category in CATEGORIES.items()],
            "film_category": links,
        }
        self.rows = {name: [dict(zip(COLUMNS[name], row, strict=True)) for row in own] for name, own in rows.items()}

    def draw_query(self, chance):
        where = {}
        for level in chance.sample([*MEMBERS], chance.randrange(3)):
            some, others = (chance.sample(MEMBERS[level], chance.randint(1, 2)) for _ in range(2))
            of_facts = [{"all": some}, {"none": some}, {"all": some[:1], "none": others[:1]}] * (level in BRIDGED)
            where[level] = chance.choice([some, {"not": some}, *of_facts])
        if chance.random() < 0.2:
            where["Category"] = {"path": [["fact"], ["fiction", "Drama"]]}
        levels = chance.sample([*MEMBERS], chance.randrange(5))
        totals = chance.choice(["none", "grand", "all", "all"])
        return {"measures": [*MEASURES], "levels": levels, "where": where, "totals": totals}

    def list_passing(self, where):
        """Return the rows of each film that passes, joined with its passing rows in the bridge."""
        passing = {}
        for film in self.rows["film"]:
            links = [link for link in self.rows["film_category"] if link["film_id"] == film["film_id"]]
            joined = [film | _read_link(link) for link in links] or [film | dict.fromkeys(BRIDGED)]
            if kept := [row for row in joined if all(_passes(row, joined, *entry) for entry in where.items())]:
                passing[film["film_id"]] = kept
        return passing

    def compute(self, query):
        levels = query["levels"]
        depths = {"none": [len(levels)], "grand": [0, len(levels)], "all": range(len(levels) + 1)}[query["totals"]]
        cells = {(): {}} if 0 in depths else {}
        for film, rows in self.list_passing(query["where"]).items():
            for row, depth in ((row, depth) for row in rows for depth in depths):
                cells.setdefault(tuple(row[level] for level in levels[:depth]), {})[film] = row["minutes"]
        return {
            members: (len(own), sum(own.values()) or None, statistics.median(own.values()) if own else None)
            for members, own in cells.items()
        }

    @staticmethod
    def read_cells(query, rows, groupings):
        count = len(query["levels"])
        groupings = groupings or [0] * len(rows)
        pairs = zip(rows, groupings, strict=True)
        cells = {tuple(row[: count - grouping.bit_count()]): tuple(row[count:]) for row, grouping in pairs}
        assert len(cells) == len(rows), "a cell occurs twice"
        return cells


def _read_link(link):
    name, genre = CATEGORIES.get(link["category_id"], (None, None))
    return {"title": GENRES.get(genre), "name": name, "source": link["source"]}


def _passes(row, joined, level, kept):
    if isinstance(kept, list):
        return row[level] in kept
    if "path" in kept:
        return any([row[name] for name in BRIDGED[: len(path)]] == path for path in kept["path"])
    if "not" in kept:
        return row[level] not in kept["not"]
    members = {other[level] for other in joined}
    return members.issuperset(kept.get("all", ())) and members.isdisjoint(kept.get("none", ()))
